//! Tests whether the resources that are not armed could start. That may hang, so a thread does it, and
//! nothing waits for it.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use sitegate_backend::config::{Config, Resource};
use sitegate_backend::off_loop;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::Name;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::backends::systemd::drop_in;
use crate::daemon::pump::{Pump, is_unarmed};
use crate::daemon::socket::findings::Findings;
use crate::daemon::work::completion::{Completion, tell};

/// The time between two rounds while all is well. Otherwise there is one at each heartbeat.
pub(crate) const EVERY: Duration = Duration::from_secs(5);
/// How many resources one round tests in turn, beside as many that have failed. So a round costs the same at
/// any size.
const ROUND_MAX: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Readiness {
    unready: BTreeSet<Name>,
    /// The last resource that has had its turn.
    cursor: Option<Name>,
    is_running: bool,
    not_before: Option<Instant>,
}

impl Readiness {
    pub(crate) fn reloaded(&mut self, config: &Config, findings: &mut Findings) {
        self.not_before = None;
        self.unready.retain(|name| config.resources.contains_key(name));
        findings.end_where(|kind, name| kind == Kind::NotReady && !self.unready.contains(name));
    }

    /// Begins a round if one is due.
    pub(crate) fn step(&mut self, config: &Config, pump: &Pump, done: &mpsc::Sender<Completion>) {
        let is_due = !self.unready.is_empty() || self.not_before.is_none_or(|at| Instant::now() >= at);
        if self.is_running || !is_due {
            return;
        }
        self.not_before = Some(Instant::now() + EVERY);
        let after = self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let turn: Vec<&Name> =
            config.resources.range((after, Bound::Unbounded)).map(|(name, _)| name).take(ROUND_MAX).collect();
        self.cursor = turn.get(ROUND_MAX - 1).copied().cloned();
        self.unready.retain(|name| is_unarmed(pump, name));
        let names: BTreeSet<&Name> = turn.into_iter().chain(self.unready.iter().take(ROUND_MAX)).collect();
        let idle = names.into_iter().filter(|name| is_unarmed(pump, name));
        let round: Vec<(Name, Resource)> =
            idle.filter_map(|name| Some((name.clone(), config.resources.get(name)?.clone()))).collect();
        if round.is_empty() {
            return;
        }
        self.is_running = true;
        let done = done.clone();
        tokio::spawn(async move {
            let why = |(name, resource): (Name, Resource)| {
                let skipped = || drop_in::why_skipped(drop_in::UNITS.as_ref(), &name, &resource);
                let why = resource.why_unready().or_else(skipped);
                (name, why)
            };
            let test = move || round.into_iter().map(why).collect();
            tell(&done, Completion::Readiness(off_loop("readiness", test).await.unwrap_or_default())).await;
        });
    }

    pub(crate) fn end(&mut self, tested: Vec<(Name, Option<String>)>, pump: &Pump, findings: &mut Findings) {
        self.is_running = false;
        for (ticket, why) in tested {
            if let Some(why) = why.filter(|_| is_unarmed(pump, &ticket)) {
                if findings.restate(Kind::NotReady, Some(&ticket), None, &why) {
                    warn!(%ticket, "this site could not start the ticket: {why}");
                }
                self.unready.insert(ticket);
            } else {
                self.unready.remove(&ticket);
                if findings.end(&[Kind::NotReady], Some(&ticket)) {
                    info!(%ticket, "this site could start the ticket again");
                }
            }
        }
    }
}
