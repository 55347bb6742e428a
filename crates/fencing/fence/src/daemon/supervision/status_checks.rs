//! Finds resources that run although nothing is armed: enabled at boot, started by hand, or missed by their
//! fence plan (docs/fencing.md, "Resources that run without a ticket").

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sitegate_backend::config::{Config, Resource};
use sitegate_backend::program::Role;
use sitegate_backend::{BackendError, Presence, leases};
use sitegate_deadman::RunId;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::{Name, Notice};
use sitegate_host::clock::boot_ns;
use tokio::sync::{Semaphore, mpsc};
use tracing::{error, warn};

use crate::daemon::pump::{Pump, is_unarmed};
use crate::daemon::socket::findings::Findings;
use crate::daemon::work::completion::{Completion, tell};
use crate::daemon::work::launcher::Launcher;

/// How many `status` hooks run at once.
const AT_ONCE: usize = 8;
/// All checks of a resource share one role, or each would leave a control group behind.
const ROLE: Role = Role::Trial { run: 0, part: 0 };

#[derive(Debug)]
pub(crate) struct StatusChecks {
    room: Arc<Semaphore>,
    /// The check of each resource whose result still counts.
    under_way: BTreeMap<Name, RunId>,
    /// The resources whose `stop` hook has succeeded, each with how long its `status` may lag behind.
    stopped: BTreeMap<Name, Duration>,
    /// The resources whose `status` still says that they run after that, each with when it is fenced again.
    lagging: BTreeMap<Name, Instant>,
}

impl StatusChecks {
    pub(crate) fn new() -> Self {
        Self {
            room: Arc::new(Semaphore::new(AT_ONCE)),
            under_way: BTreeMap::new(),
            stopped: BTreeMap::new(),
            lagging: BTreeMap::new(),
        }
    }

    /// Keeps track of clean stops.
    pub(crate) fn notice(&mut self, notice: &Notice, config: &Config) {
        let name = notice.resource();
        let has_hooks =
            || config.resources.get(name).is_some_and(|it| it.stop.is_some() && it.status.is_some());
        match notice {
            Notice::Stopped { failed: None, .. } if has_hooks() => {
                self.stopped.insert(name.clone(), config.status_every);
            }
            Notice::Armed { .. } | Notice::Started { .. } | Notice::Stopped { .. } => {
                self.stopped.remove(name);
                self.lagging.remove(name);
            }
            _ => {}
        }
    }

    /// Checks the lagging resources again, so that their problem ends as soon as `status` has caught up.
    pub(crate) fn repeat_lagging(
        &mut self,
        config: &Config,
        pump: &Pump,
        launcher: &Launcher,
        done: &mpsc::Sender<Completion>,
    ) {
        let lagging: Vec<_> =
            self.lagging.keys().filter_map(|name| config.resources.get_key_value(name)).collect();
        self.begin(lagging.into_iter(), pump, launcher, done);
    }

    /// Runs the `status` hook of each of `resources` that is neither armed nor being checked.
    pub(crate) fn begin<'a>(
        &mut self,
        resources: impl Iterator<Item = (&'a Name, &'a Resource)>,
        pump: &Pump,
        launcher: &Launcher,
        done: &mpsc::Sender<Completion>,
    ) {
        for (name, resource) in resources.filter(|(_, resource)| resource.status.is_some()) {
            if self.under_way.contains_key(name) || !is_unarmed(pump, name) {
                continue;
            }
            // This id cannot collide with those of the deadman, which counts from zero.
            let run = RunId(boot_ns());
            let Some(status) = launcher.status(name, resource, (run.0, ROLE), Duration::MAX) else {
                continue;
            };
            self.under_way.insert(name.clone(), run);
            let resource = name.clone();
            let room = Arc::clone(&self.room);
            let done = done.clone();
            tokio::spawn(async move {
                // The semaphore is never closed.
                let place = room.acquire().await;
                let found = status.await;
                drop(place);
                tell(&done, Completion::Status { resource, run, found }).await;
            });
        }
    }

    /// Voids the check under way: a client arms or fences the resource, and the check may see the effects of
    /// that.
    pub(crate) fn forget(&mut self, resource: &Name) {
        self.under_way.remove(resource);
    }

    /// Has the resource fenced if the check has found it running.
    pub(crate) fn end(
        &mut self,
        pump: &mut Pump,
        findings: &mut Findings,
        resource: &Name,
        run: RunId,
        found: Result<Presence, BackendError>,
    ) {
        if self.under_way.get(resource) != Some(&run) {
            return;
        }
        self.under_way.remove(resource);
        let first = self.stopped.remove(resource).map(|lag| Instant::now() + lag);
        let may_lag_until = self.lagging.remove(resource).or(first).filter(|until| Instant::now() < *until);
        match found {
            Ok(Presence::Running) if let Some(until) = may_lag_until => {
                let why = "its stop and its fence have succeeded, but `status` disagrees; it is fenced again if that lasts";
                if findings.begin(Kind::RunsWithoutTicket, Some(resource), None, why) {
                    error!(ticket = %resource, "MAY RUN HERE WITHOUT ITS TICKET: {why}");
                }
                self.lagging.insert(resource.clone(), until);
            }
            Ok(Presence::Running) if pump.stray(leases::now(), resource) => {
                let hint = "was it started by hand or at boot, or does its fence plan not stop it?";
                error!(ticket = %resource, "RUNS HERE WITHOUT ITS TICKET; fencing the service: {hint}");
                findings.restate(
                    Kind::RunsWithoutTicket,
                    Some(resource),
                    None,
                    &format!("fencing was started; {hint}"),
                );
            }
            Ok(Presence::Running) => {}
            Ok(Presence::Stopped) => drop(findings.end(&[Kind::RunsWithoutTicket], Some(resource))),
            Err(why) => {
                // The fence has ended, so the earlier finding must not outlive a hook that keeps failing.
                findings.end(&[Kind::RunsWithoutTicket], Some(resource));
                warn!(ticket = %resource, "cannot tell whether the service runs without its ticket: status {why}");
            }
        }
    }
}
