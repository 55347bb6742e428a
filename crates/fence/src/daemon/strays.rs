//! What runs although nothing is armed: enabled at boot, or started by hand (docs/fencing.md, "Resources that run without a ticket").

use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::clock::boot_ns;
use tokio::sync::oneshot;
use tracing::{error, warn};

use super::core::Core;
use super::ends::{Done, tell};
use super::hooks::HookRun;
use crate::config::Hook;
use crate::leases;
use crate::programs::{Role, limit_from};
use crate::verb::{NOT_RUNNING, Verb};
use sitegate_deadman::RunId;

impl Core {
    /// Looks whether anything runs that is not armed, where there is something to look with.
    pub(super) fn look_for_strays(&mut self) {
        let resources = self.plans.config.resources.iter();
        let looked_at: Vec<(Name, Box<Hook>)> = resources
            .filter_map(|(name, resource)| Some((name.clone(), resource.status.clone()?)))
            .filter(|(name, _)| !self.looks.is_under_way(name))
            .filter(|(name, _)| self.is_unarmed(name))
            .collect();
        for (resource, hook) in looked_at {
            self.look(resource, &hook);
        }
    }

    fn look(&mut self, resource: Name, hook: &Hook) {
        // Far from those that the deadman counts.
        let run = RunId(boot_ns());
        self.looks.begin(resource.clone(), run);
        let status = self.status_of(resource.clone(), hook, run);
        let (room, done) = (Arc::clone(&self.looks.room), self.runs.done.clone());
        tokio::spawn(async move {
            // It is never closed. The other end of the channel is here: nobody gives it up.
            let place = room.acquire().await;
            let (_cancel, cancelled) = oneshot::channel();
            let found = status.exit(cancelled).await.map(|exited| exited.code);
            drop(place);
            tell(&done, Done::Looked { resource, run, found }).await;
        });
    }

    fn status_of(&self, resource: Name, hook: &Hook, run: RunId) -> HookRun {
        let deadline = limit_from(leases::now(), hook.within);
        self.hook_run(hook, Verb::Status, Role::trial(run.0, 0), resource, Token(0), deadline)
    }

    /// Asks `status` once more, for a fence of what was found running by it: a level that reports success and stops nothing has
    /// to be found out. True if it says that the resource still runs; what it does not say within `within` counts for the level.
    pub(super) fn still_runs(
        &self,
        resource: &Name,
        within: Duration,
    ) -> Option<impl Future<Output = bool> + Send + use<>> {
        let hook = self.plans.config.resources[resource].status.clone()?;
        let hook = Hook { within: hook.within.min(within), ..*hook };
        let status = self.status_of(resource.clone(), &hook, RunId(boot_ns()));
        Some(async move {
            let (_cancel, cancelled) = oneshot::channel();
            status.exit(cancelled).await.is_ok_and(|exited| exited.code == 0)
        })
    }

    pub(super) fn looked(&mut self, resource: &Name, run: RunId, found: Result<i32, String>) {
        if !self.looks.end(resource, run) {
            return;
        }
        match found {
            Ok(0) if self.pump.stray(leases::now(), resource) => error!(
                ticket = %resource,
                "RUNS HERE WITHOUT ITS TICKET, and is fenced: is it enabled at boot, or was it started by hand?"
            ),
            Ok(code) if code == 0 || code == i32::from(NOT_RUNNING) => {}
            Ok(code) => {
                warn!(ticket = %resource, "whether it runs without its ticket is not known: status exited with code {code}");
            }
            Err(why) => {
                warn!(ticket = %resource, "whether it runs without its ticket is not known: status {why}");
            }
        }
    }
}
