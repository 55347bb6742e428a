//! Running a level of a plan.

use std::time::Duration;

use sitegate_deadman::RunId;
use sitegate_fence_client::wire::{Name, Reason, Token};
use sitegate_sans_io::fence::End;

use super::core::Core;
use super::ends::{Done, tell};
use super::orders::proof;
use crate::drivers::driver::{Attempt, Host};
use crate::leases;
use crate::plan::Level;
use crate::programs::{Environment, Role, limit_from};

/// Which part of a level's limit `status` may take after it.
const LOOK_SHARE: u32 = 4;

impl Core {
    pub(super) fn run_level(
        &mut self,
        run: RunId,
        resource: Name,
        token: Token,
        reason: Reason,
        level: usize,
    ) {
        let plan = &self.plans.config.resources[&resource].plan;
        let (Level { driver, within }, spans_cluster) = (plan.levels[level].clone(), plan.spans_cluster());
        let driver = driver.as_driver();
        let still_runs = (reason == Reason::stray()).then(|| self.still_runs(&resource, within / LOOK_SHARE));
        let fencing = if driver.restarts_machine() && self.has_restarted(&resource, token) {
            // Another restart would prove no more, and the next start would ask for one again, without end.
            Box::pin(async move { restarted(spans_cluster) })
        } else {
            let attempt = self.attempt(run, resource.clone(), token, reason, within);
            let host = Host {
                records: &self.records,
                restarter: &self.machine.restarter,
                watchdog: &mut self.watchdog,
            };
            driver.fence(attempt, host)
        };
        let done = self.runs.done.clone();
        tokio::spawn(async move {
            let mut fenced = fencing.await;
            if let (Ok(_), Some(Some(still_runs))) = (&fenced, still_runs)
                && still_runs.await
            {
                fenced =
                    Err("it reported success, but `status` says that the resource still runs".to_owned());
            }
            let end = End::Level(fenced.map(proof));
            tell(&done, Done::Run { resource, run, end }).await;
        });
    }

    fn attempt(
        &mut self,
        run: RunId,
        resource: Name,
        token: Token,
        reason: Reason,
        within: Duration,
    ) -> Attempt {
        let deadline = limit_from(leases::now(), within);
        Attempt {
            resource,
            token,
            is_armed: false,
            run: run.0,
            role: Role::Level(run.0),
            within,
            environment: Environment { site: self.site.get(), reason, deadline },
            programs: self.runs.programs.clone(),
            cluster: self.cluster.clone(),
            cancel: self.runs.begin(run),
        }
    }

    pub(super) fn has_restarted(&self, resource: &Name, token: Token) -> bool {
        self.machine.restarted.get(resource) == Some(&token)
    }
}

/// A restart of this machine proves nothing of other nodes.
fn restarted(spans_cluster: bool) -> Result<String, String> {
    if spans_cluster {
        Err("this machine has restarted since it was armed, and only Pacemaker can tell what runs on other nodes: start it here".to_owned())
    } else {
        Ok("the machine has restarted since it was armed".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::mpsc::channel;

    use sitegate_fence_client::wire::Notice;

    use tokio::sync::mpsc::Receiver;

    use super::super::core::Writers;
    use super::super::fixture::{core, fence, publish, writers};
    use super::*;
    use crate::journal::{Journal, Loaded};
    use crate::reboot::Restarter;

    /// How long a busy machine may take.
    const SOON: Duration = Duration::from_secs(30);
    /// How long what must not happen is given to happen.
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
        // The kill that every plan begins with; then comes the level.
        core.done(ends.recv().await.unwrap());
        core.carry_out(&writers);
        tokio::task::yield_now().await;
        assert!(tries.recv_timeout(A_WHILE).is_err(), "the disk does not know yet");
        std::thread::spawn(move || disk.read_to_end(&mut Vec::new()));
        core.written(writers.store.outcomes.recv().await.unwrap());
        let end = ends.recv().await.unwrap();
        assert!(matches!(end, Done::Run { end: End::Level(Err(why)), .. } if why == "it failed"));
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
            assert!(!core.is_unarmed(&db), "there is a receipt, and another node may run it");
            turn(&mut core, &mut writers, &mut ends).await;
        }
        assert!(tries.try_recv().is_err(), "it has restarted since that was armed");
    }

    /// Waits for the next thing that happens, and does what it leads to.
    async fn turn(core: &mut Core, writers: &mut Writers, ends: &mut Receiver<Done>) {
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
        while !core.is_unarmed(&db) {
            turn(&mut core, &mut writers, &mut ends).await;
        }
        assert!(tries.try_recv().is_err(), "it has restarted since that was armed");
        assert!(core.pump.stray(leases::now(), &db), "somebody starts it by hand");
        while tries.try_recv().is_err() {
            assert!(!core.is_unarmed(&db), "there is a receipt, and it runs");
            turn(&mut core, &mut writers, &mut ends).await;
        }
    }
}
