//! Carries out the deadman's orders: kills, hooks and levels. Each runs in a task of its own, and reports its
//! end to the loop.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::config::{Hook, Level, Plan, Resource};
use sitegate_backend::program::Role;
use sitegate_backend::{BackendError, BoxFuture, Machine, Presence, Verb, leases};
use sitegate_deadman::ActionError;
use sitegate_deadman::RunId;
use sitegate_fence_client::site::Predecessor;
use sitegate_fence_client::wire::{Deadline, Name, Proof, Reason, Token};
use sitegate_host::clock::{boot_ns, unix_ms};
use sitegate_host::sweep::Swept;
use sitegate_sans_io::fence::End;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use super::completion::{Completion, tell};
use super::joined::JoinedProcesses;
use super::launcher::Launcher;
use crate::programs::Programs;

/// The `status` check after a level may take the level's limit divided by this number.
const STATUS_SHARE: u32 = 4;
/// A level that resets the host waits for the cause to be on disk for at most its limit divided by this
/// number.
const RECORD_SHARE: u32 = 4;
/// How many `start` and `stop` programs run at once; more would only get in each other's way. Plans have
/// their own bound.
const PROGRAMS_AT_ONCE: usize = 64;

/// The resource and lease for which a hook or level runs.
pub(crate) struct Job<'a> {
    pub(crate) run: RunId,
    pub(crate) name: Name,
    pub(crate) resource: &'a Resource,
    pub(crate) token: Token,
    pub(crate) site: Option<Name>,
}

/// A level's effect on the boot in which the token was armed.
pub(crate) enum Boot {
    /// The level does not reset the host.
    Irrelevant,
    /// The level resets the host, once the cause is recorded.
    Ends(BoxFuture<()>),
    /// The level would reset the host, but the host has rebooted since the arming.
    HasEnded,
}

#[derive(Debug)]
pub(crate) struct Runs {
    pub(crate) programs: Programs,
    cancels: HashMap<RunId, oneshot::Sender<()>>,
    /// The channel for completions.
    pub(crate) done: mpsc::Sender<Completion>,
    room: Arc<Semaphore>,
    /// The previous holder of each resource, with the token of the lease that follows it.
    pub(crate) predecessors: HashMap<Name, (Token, Predecessor)>,
}

impl Runs {
    pub(crate) fn new(programs: Programs, done: mpsc::Sender<Completion>) -> Self {
        let room = Arc::new(Semaphore::new(PROGRAMS_AT_ONCE));
        Self { programs, cancels: HashMap::new(), done, room, predecessors: HashMap::new() }
    }

    pub(crate) fn launcher(&self, site: Option<Name>) -> Launcher {
        Launcher { programs: Arc::new(self.programs.clone()), site }
    }

    pub(crate) fn kill(&self, run: RunId, resource: Name, until: Deadline) {
        let left = until.remaining(leases::now());
        let within = for_sweeper(Duration::from_nanos(left.as_nanos()));
        let containment = self.programs.containment.clone();
        let done = self.done.clone();
        tokio::spawn(async move {
            let killed = containment.kill(&resource, None, within).await;
            let result = killed.map(|swept| proof(killed_text(&swept))).map_err(|left| left.to_string());
            tell(&done, Completion::Run { resource, run, end: End::Kill(result.map_err(ActionError::new)) })
                .await;
        });
    }

    pub(crate) fn start(&mut self, job: Job<'_>, hook: &Hook, deadline: Deadline) {
        self.hook(job, hook, deadline, None);
    }

    /// Runs the `stop` hook, if there is one, and then ends the processes that have joined.
    pub(crate) fn stop(&mut self, job: Job<'_>, deadline: Deadline, joined: JoinedProcesses) {
        if let Some(hook) = &job.resource.stop {
            return self.hook(job, hook, deadline, Some(joined));
        }
        let Job { run, name, .. } = job;
        let done = self.done.clone();
        tokio::spawn(async move {
            let end = End::Stop(joined.terminate().await);
            tell(&done, Completion::Run { resource: name, run, end }).await;
        });
    }

    /// Runs a hook: `stop` if there are `joined` processes to end after it, otherwise `start`.
    fn hook(&mut self, job: Job<'_>, hook: &Hook, deadline: Deadline, joined: Option<JoinedProcesses>) {
        let Job { run, name, resource, token, site } = job;
        let (verb, role, end): (_, _, fn(_) -> _) = match joined {
            None => (Verb::Start, Role::Start(0), End::Start),
            Some(_) => (Verb::Stop, Role::Stop, End::Stop),
        };
        let driver = hook.with_levels(resource.plan.drivers());
        let (mut attempt, cancel) = self.launcher(site).attempt(verb, name.clone(), run.0, role, hook.within);
        attempt.token = token;
        attempt.environment.deadline = deadline;
        if verb == Verb::Start {
            let known = self.predecessors.get(&name).filter(|(lease, _)| *lease == token);
            attempt.environment.predecessor = Some(known.map(|(_, it)| it.clone()).unwrap_or_default());
        }
        self.cancels.insert(run, cancel);
        let room = (driver.programs_at_once() > 0).then(|| Arc::clone(&self.room));
        let done = self.done.clone();
        tokio::spawn(async move {
            let result = tokio::select! {
                // The semaphore is never closed.
                place = async { room?.acquire_owned().await.ok() } => {
                    let result = if verb == Verb::Start { driver.start(attempt) } else { driver.stop(attempt) }.await;
                    drop(place);
                    and_end(result.map_err(|error| error.to_string()).map_err(ActionError::new), joined).await
                }
                _ = &mut attempt.cancel => Err(ActionError::new("was cancelled before it began")),
            };
            tell(&done, Completion::Run { resource: name, run, end: end(result) }).await;
        });
    }

    /// Runs level `number` of the plan, counted from 0.
    pub(crate) fn level(
        &mut self,
        job: Job<'_>,
        (number, within): (usize, Duration),
        reason: Reason,
        boot: Boot,
        machine: &mut dyn Machine,
    ) {
        let Job { run, name, resource, token, site } = job;
        let Level { driver, .. } = &resource.plan.levels[number];
        let launcher = self.launcher(site);
        // A resource that `status` has found running is checked again, to catch a level that reports success
        // and stops nothing.
        let status = (reason == Reason::stray())
            .then(boot_ns)
            .map(|run| launcher.status(&name, resource, (run, Role::trial(run, 0)), within / STATUS_SHARE));
        let fence = if matches!(boot, Boot::HasEnded) {
            // A second reboot would prove no more, and would lead to a reboot loop.
            Box::pin(std::future::ready(restarted(&resource.plan)))
        } else {
            let (mut attempt, cancel) =
                launcher.attempt(Verb::Fence, name.clone(), run.0, Role::Level(run.0), within);
            attempt.token = token;
            attempt.environment.reason = reason;
            self.cancels.insert(run, cancel);
            driver.fence(attempt, machine)
        };
        let done = self.done.clone();
        let record_within = within / RECORD_SHARE;
        tokio::spawn(async move {
            if let Boot::Ends(recorded) = boot {
                // The disk may be what has failed.
                let _ = timeout(record_within, recorded).await;
            }
            let mut fenced = fence.await.map_err(|error| error.to_string());
            // If `status` fails or times out, the level's success stands.
            if let (Ok(_), Some(Some(status))) = (&fenced, status)
                && matches!(status.await, Ok(Presence::Running))
            {
                fenced =
                    Err("the level reported success, but `status` shows that the resource still runs"
                        .to_owned());
            }
            tell(
                &done,
                Completion::Run {
                    resource: name,
                    run,
                    end: End::Level(fenced.map(proof).map_err(ActionError::new)),
                },
            )
            .await;
        });
    }

    pub(crate) fn give_up(&mut self, run: RunId) {
        // The run may have ended already.
        let _ = self.cancels.remove(&run).map(|cancel| cancel.send(()));
    }

    pub(crate) fn ended(&mut self, run: RunId) {
        self.cancels.remove(&run);
    }
}

/// The sweeper's time limit. It is a little shorter than the deadman's limit for a kill, so that the sweeper
/// has stopped before the next step begins.
pub(crate) fn for_sweeper(kill_within: Duration) -> Duration {
    kill_within * 4 / 5
}

fn killed_text(&Swept { processes, .. }: &Swept) -> String {
    match processes {
        0 => "none of the resource's processes is left".to_owned(),
        1 => "1 process was killed, and none is left".to_owned(),
        n => format!("{n} processes were killed, and none is left"),
    }
}

fn proof(what: String) -> Proof {
    Proof { what, unix_ms: unix_ms() }
}

/// Ends the joined processes after the `stop` hook. A stop is cancelled only by a fence, which kills them
/// too.
async fn and_end(
    result: Result<(), ActionError>,
    joined_processes: Option<JoinedProcesses>,
) -> Result<(), ActionError> {
    let Some(joined_processes) = joined_processes else { return result };
    let ended = joined_processes.terminate().await;
    result.and(ended)
}

/// A restart of this machine proves nothing of other nodes.
fn restarted(plan: &Plan) -> Result<String, BackendError> {
    if plan.waits_for_nodes() {
        Err(BackendError::other(
            "this machine has rebooted since the ticket was armed, but the resources run on its nodes",
        ))
    } else if plan.spans_cluster() {
        Err(BackendError::other(
            "this machine has rebooted since the ticket was armed, but the resources may run on other nodes: start the cluster manager here",
        ))
    } else {
        Ok("the machine has rebooted since the ticket was armed".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::Read;
    use std::sync::mpsc::channel;

    use sitegate_fence_client::wire::Notice;
    use tokio::sync::mpsc::Receiver;

    use super::*;
    use crate::daemon::core::{Core, Writers};
    use crate::daemon::fixture::{core, fence, publish, writers};
    use crate::daemon::pump::is_unarmed;
    use crate::journal::{Journal, Loaded};
    use crate::reboot::Restarter;

    /// A time limit that is generous even on a busy machine.
    const SOON: Duration = Duration::from_secs(30);
    /// How long a test waits to see that something does not happen.
    const A_WHILE: Duration = Duration::from_millis(100);

    const RESTARTS: &str = "[resource.db]\nfence = [{ driver = \"reboot\", within = \"1h\" }]\n";

    #[tokio::test]
    async fn the_machine_is_not_restarted_before_the_disk_knows_why() {
        let dir = tempfile::tempdir().unwrap();
        let (tried, tries) = channel();
        let restarter = Restarter::start(move |_| {
            tried.send(()).unwrap();
            "it failed".to_owned()
        });
        let (mut core, mut ends) = core(dir.path(), RESTARTS, restarter.unwrap());
        let (journal, mut disk) = Journal::on_hanging_disk(dir.path());
        let mut writers = writers(dir.path(), journal);
        fence(&mut core, &Name::new("db").unwrap(), Token(7));
        publish(&mut core, &mut writers).await;
        // Every plan begins with a kill. The level follows.
        core.done(ends.recv().await.unwrap());
        core.carry_out(&writers);
        tokio::task::yield_now().await;
        assert!(tries.recv_timeout(A_WHILE).is_err(), "the disk does not know yet");
        std::thread::spawn(move || disk.read_to_end(&mut Vec::new()));
        core.written(writers.store.outcomes.recv().await.unwrap());
        let end = ends.recv().await.unwrap();
        assert_matches!(end, Completion::Run { end: End::Level(Err(why)), .. } if why.to_string() == "it failed");
        tries.recv_timeout(SOON).unwrap();
    }

    #[tokio::test]
    async fn a_restart_proves_nothing_of_other_nodes() {
        let dir = tempfile::tempdir().unwrap();
        let (tried, tries) = channel();
        let restarter = Restarter::start(move |_| {
            tried.send(()).unwrap();
            "it failed".to_owned()
        });
        let text = "[resource.db]\nfence = [{ driver = \"pacemaker\", ticket = \"db\", within = \"1ms\" }, { driver = \"reboot\" }]\n";
        let (mut core, mut ends) = core(dir.path(), text, restarter.unwrap());
        let journal = Journal::begin(dir.path(), &Loaded::empty(), "this boot").unwrap();
        let mut writers = writers(dir.path(), journal);
        let db = Name::new("db").unwrap();
        core.machine.restarted.insert(db.clone(), Token(7));
        fence(&mut core, &db, Token(7));
        let failed = |core: &Core| {
            core.history.of(None, None).iter().any(|e| matches!(e.event, Notice::FenceFailed { .. }))
        };
        while !failed(&core) {
            assert!(!is_unarmed(&core.pump, &db), "there is a receipt, and another node may run it");
            turn(&mut core, &mut writers, &mut ends).await;
        }
        assert!(tries.try_recv().is_err(), "it has restarted since that was armed");
    }

    /// Waits for the next completion, and carries out its consequences.
    async fn turn(core: &mut Core, writers: &mut Writers, ends: &mut Receiver<Completion>) {
        core.carry_out(writers);
        tokio::select! {
            end = ends.recv() => core.done(end.unwrap()),
            outcome = writers.store.outcomes.recv() => core.written(outcome.unwrap()),
            outcome = writers.publisher.outcomes.recv() => core.published(outcome.unwrap()),
        }
        core.carry_out(writers);
    }

    #[tokio::test]
    async fn a_restart_ends_nothing_that_was_started_after_it() {
        let dir = tempfile::tempdir().unwrap();
        let (tried, tries) = channel();
        let restarter = Restarter::start(move |_| {
            tried.send(()).unwrap();
            "it failed".to_owned()
        });
        let (mut core, mut ends) = core(dir.path(), RESTARTS, restarter.unwrap());
        let journal = Journal::begin(dir.path(), &Loaded::empty(), "this boot").unwrap();
        let mut writers = writers(dir.path(), journal);
        let db = Name::new("db").unwrap();
        core.machine.restarted.insert(db.clone(), Token(7));
        fence(&mut core, &db, Token(7));
        while !is_unarmed(&core.pump, &db) {
            turn(&mut core, &mut writers, &mut ends).await;
        }
        assert!(tries.try_recv().is_err(), "it has restarted since that was armed");
        assert!(core.pump.stray(leases::now(), &db), "somebody starts it by hand");
        while tries.try_recv().is_err() {
            assert!(!is_unarmed(&core.pump, &db), "there is a receipt, and it runs");
            turn(&mut core, &mut writers, &mut ends).await;
        }
    }
}
