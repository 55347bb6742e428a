//! Doing what a hook of a resource is for: by a program, or by Pacemaker.

use std::sync::Arc;

use sitegate_fence_client::wire::{Deadline, Name, Reason, Token};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::core::Core;
use crate::config::{Hook, Work};
use crate::pacemaker::{Cluster, Errand, ProofRules};
use crate::programs::{Environment, Exited, Input, Programs, Role, Run};
use crate::systemd::Call;
use crate::verb::Verb;

/// A hook, ready to be run once.
pub(super) enum HookRun {
    Program(Programs, Box<Run>),
    Pacemaker(Cluster, Errand),
}

impl Core {
    pub(super) fn hook_run(
        &self,
        hook: &Hook,
        verb: Verb,
        role: Role,
        resource: Name,
        token: Token,
        deadline: Deadline,
    ) -> HookRun {
        let (site, within) = (self.site.get(), hook.within);
        let (command, shown) = match &hook.work {
            Work::Command(command) => (command.clone(), command[0].clone()),
            Work::Unit(unit) => {
                let configured = self.plans.config.resources.get(&resource);
                let kill_is_enough = configured.map(|of| of.kill_is_enough(unit)).unwrap_or_default();
                let call =
                    Call { verb, resource: resource.clone(), unit: unit.clone(), within, kill_is_enough };
                (call.command(), call.shown())
            }
            Work::Ticket(ticket) => {
                let errand = Errand {
                    verb,
                    resource,
                    ticket: ticket.clone(),
                    token,
                    site,
                    within,
                    rules: ProofRules::default(),
                    stray: false,
                };
                return HookRun::Pacemaker(self.cluster.clone(), errand);
            }
        };
        let reason = Reason::new(verb.name()).expect("a word is a reason");
        let environment = Environment { site, reason, deadline };
        let input = Input::default();
        let run = Run { resource, token, role, command, input, shown, within, environment };
        HookRun::Program(self.runs.programs.clone(), Box::new(run))
    }
}

impl HookRun {
    /// A place among the programs that run at once. Pacemaker does any number in one write.
    pub(super) async fn place(&self, room: Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
        match self {
            // It is never closed.
            Self::Program(..) => room.acquire_owned().await.ok(),
            Self::Pacemaker(..) => None,
        }
    }

    /// Runs it, until `cancel` is sent or dropped at the latest.
    pub(super) async fn exit(self, cancel: oneshot::Receiver<()>) -> Result<Exited, String> {
        match self {
            Self::Program(programs, run) => programs.exit(&run, cancel).await,
            Self::Pacemaker(cluster, errand) => cluster.carry_out(errand, cancel).await,
        }
    }

    /// The same where only 0 is good news.
    pub(super) async fn succeed(self, cancel: oneshot::Receiver<()>) -> Result<(), String> {
        let exited = self.exit(cancel).await?;
        if exited.code == 0 { Ok(()) } else { Err(exited.to_string()) }
    }
}
