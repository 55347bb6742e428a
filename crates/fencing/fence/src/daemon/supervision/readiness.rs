//! Tests regularly whether this site could start and fence its resources, at the holder as at a standby. The
//! tests call no fence agent and none of the user's programs. They may hang, so nothing waits for them.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use sitegate_backend::config::{Config, Resource};
use sitegate_backend::program::Role;
use sitegate_backend::{Verb, off_loop};
use sitegate_deadman::State;
use sitegate_fence_client::findings::{Finding, Kind};
use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::{Activity, Name, Notice};
use sitegate_host::clock::boot_ns;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::backends::process;
use crate::backends::systemd::drop_in;
use crate::daemon::pump::{Pump, is_unarmed};
use crate::daemon::socket::findings::Findings;
use crate::daemon::work::completion::{Completion, Tested, tell};
use crate::daemon::work::launcher::Launcher;

/// The time between two rounds while all is well. Otherwise there is one at each heartbeat.
pub(crate) const EVERY: Duration = Duration::from_secs(5);
/// How many resources one round tests in turn, beside as many that have failed. So a round costs the same at
/// any size.
const ROUND_MAX: usize = 100;
/// A test that starts a process counts as so many resources.
const PROCESS_COST: usize = 34;
/// The limit of a level's test. One that takes half as long says more about the load than about the level.
const TEST_WITHIN: Duration = Duration::from_secs(10);
const KINDS: [Kind; 2] = [Kind::NotReady, Kind::PlanWouldFail];
/// The findings that refuse nothing, and do not depend on whether the resource runs.
const RISKS: [Kind; 3] = [Kind::Unproven, Kind::Fragile, Kind::Outdated];

#[derive(Debug, Default)]
pub(crate) struct Readiness {
    unready: BTreeSet<Name>,
    /// The last resource that has had its turn.
    cursor: Option<Name>,
    /// While a round runs: the resources whose results still count.
    round: Option<BTreeSet<Name>>,
    not_before: Option<Instant>,
}

impl Readiness {
    pub(crate) fn reloaded(&mut self, config: &Config, findings: &mut Findings) {
        self.not_before = None;
        self.unready.retain(|name| config.resources.contains_key(name));
        findings.end_where(|kind, name| {
            (KINDS.contains(&kind) || RISKS.contains(&kind)) && !config.resources.contains_key(name)
        });
    }

    /// Voids the result of a resource that changes its state.
    pub(crate) fn notice(&mut self, notice: &Notice, findings: &mut Findings) {
        if matches!(notice, Notice::Armed { .. } | Notice::Stopped { .. } | Notice::Fencing { .. }) {
            self.round.iter_mut().for_each(|round| drop(round.take(notice.resource())));
            findings.end(&KINDS, Some(notice.resource()));
        }
    }

    /// Begins a round if one is due.
    pub(crate) fn step(
        &mut self,
        config: &Config,
        pump: &Pump,
        launcher: &Launcher,
        done: &mpsc::Sender<Completion>,
    ) {
        let is_due = !self.unready.is_empty() || self.not_before.is_none_or(|at| Instant::now() >= at);
        if self.round.is_some() || !is_due {
            return;
        }
        self.not_before = Some(Instant::now() + EVERY);
        let after = self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let turn = one_round(config.resources.range((after, Bound::Unbounded)));
        self.cursor =
            turn.last().copied().filter(|it| config.resources.keys().next_back() != Some(it)).cloned();
        let failed = one_round(self.unready.iter().filter_map(|name| config.resources.get_key_value(name)));
        let names: BTreeSet<Name> =
            turn.into_iter().chain(failed).filter(|it| is_at_rest(pump, it)).cloned().collect();
        let round: Vec<_> = names
            .iter()
            .map(|name| (name.clone(), config.resources[name].clone(), is_unarmed(pump, name)))
            .collect();
        self.round = Some(names);
        let launcher = launcher.clone();
        let done = done.clone();
        tokio::spawn(async move { tell(&done, Completion::Readiness(test(round, &launcher).await)).await });
    }

    pub(crate) fn end(&mut self, tested: Vec<Tested>, pump: &Pump, findings: &mut Findings) {
        let round = self.round.take().unwrap_or_default();
        let counts = |it: &Tested| round.contains(&it.ticket) && is_at_rest(pump, &it.ticket);
        for Tested { ticket, failure: why, fails_start, unproven, fragile, outdated } in
            tested.into_iter().filter(counts)
        {
            for (kind, risk) in RISKS.into_iter().zip([unproven, fragile, outdated]) {
                match risk {
                    Some(why) if findings.restate(kind, Some(&ticket), None, &why) => warn!(%ticket, "{why}"),
                    None if why.is_none() => drop(findings.end(&[kind], Some(&ticket))),
                    _ => {}
                }
            }
            let kind = if is_unarmed(pump, &ticket) { Kind::NotReady } else { Kind::PlanWouldFail };
            // A dead service has its own problem, and nothing may keep an operator from moving it.
            if let Some(why) = why.filter(|_| !findings.has(Kind::ServiceDown, Some(&ticket))) {
                let mut finding = Finding::new(why.clone(), None);
                finding.fails_start = fails_start;
                if findings.set((Some(ticket.clone()), kind), finding) {
                    warn!(%ticket, "this site is not ready for the ticket: {why}");
                }
                self.unready.insert(ticket);
            } else {
                self.unready.remove(&ticket);
                if findings.end(&KINDS, Some(&ticket)) {
                    info!(%ticket, "this site is ready for the ticket again");
                }
            }
        }
    }
}

/// Whether the resource is neither starting nor stopping.
fn is_at_rest(pump: &Pump, name: &Name) -> bool {
    matches!(
        pump.view(name).map(|it| it.state),
        Some(State::Unarmed | State::Armed { activity: Activity::Started, .. })
    )
}

/// The first of `resources`, as many as one round can afford.
fn one_round<'c>(resources: impl Iterator<Item = (&'c Name, &'c Resource)>) -> Vec<&'c Name> {
    let affordable = resources.scan(0, |cost, (name, resource)| {
        let has_room = *cost < ROUND_MAX;
        *cost += 1 + PROCESS_COST
            * resource.plan.drivers().filter(|it| it.descriptor().is_tested_regularly).count();
        has_room.then_some(name)
    });
    affordable.collect()
}

/// Tests the levels of each resource, and the hooks of those that are marked as idle.
async fn test(round: Vec<(Name, Resource, bool)>, launcher: &Launcher) -> Vec<Tested> {
    let of_hooks = |(name, resource, is_idle): (Name, Resource, bool)| {
        let skipped = || drop_in::why_skipped(drop_in::UNITS.as_ref(), &name, &resource);
        let why = is_idle.then(|| resource.why_unready().or_else(skipped)).flatten();
        let unproven = process::why_unproven(&name, &resource);
        (name, resource, why, unproven)
    };
    let hooks = off_loop("readiness", move || round.into_iter().map(of_hooks).collect::<Vec<_>>()).await;
    let mut tested = Vec::new();
    for (name, resource, mut why, mut unproven) in hooks.unwrap_or_default() {
        let fails_start = why.is_some();
        let (mut fragile, mut outdated) = (None, None);
        for level in Vec::from_iter(resource.plan.drivers().filter(|it| it.descriptor().is_tested_regularly))
        {
            let began = Instant::now();
            let (attempt, _never_cancelled) =
                launcher.attempt(Verb::Test, name.clone(), boot_ns(), Role::REGULAR_TEST, TEST_WITHIN);
            let review = level.review(attempt).await;
            fragile = fragile.or(review.fragile.filter(|_| resource.plan.certain()));
            outdated = outdated.or(review.outdated);
            match review.found {
                Found::Failed { why: failure } if began.elapsed() < TEST_WITHIN / 2 => {
                    why = why.or(Some(failure));
                }
                Found::Untested { what } => unproven = unproven.or(Some(what)),
                _ => {}
            }
        }
        tested.push(Tested { ticket: name, failure: why, fails_start, unproven, fragile, outdated });
    }
    tested
}
