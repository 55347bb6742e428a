//! Carrying out the deadman's orders: each in a task of its own, each answered by its end.

use std::sync::Arc;
use std::time::Duration;

use sitegate_deadman::RunId;
use sitegate_fence_client::wire::{Deadline, Name, Proof, Token};
use sitegate_host::clock::unix_ms;
use sitegate_host::sweep::Swept;
use sitegate_sans_io::fence::End;

use super::core::Core;
use super::ends::{Done, tell};
use super::join::Ending;
use super::runs::{Program, for_sweeper};
use crate::leases;
use crate::programs::Role;
use crate::verb::Verb;

impl Core {
    pub(super) fn kill(&self, run: RunId, resource: Name, until: Deadline) {
        let left = until.remaining(leases::now());
        let within = for_sweeper(Duration::from_nanos(left.as_nanos()));
        let (containment, done) = (self.runs.programs.containment.clone(), self.runs.done.clone());
        tokio::spawn(async move {
            let killed = containment.kill(&resource, None, within).await;
            let result = killed.map(|swept| proof(killed_text(swept))).map_err(|left| left.to_string());
            tell(&done, Done::Run { resource, run, end: End::Kill(result) }).await;
        });
    }

    pub(super) fn run_program(
        &mut self,
        which: Program,
        run: RunId,
        resource: Name,
        token: Token,
        deadline: Deadline,
    ) {
        let done = self.runs.done.clone();
        let configured = &self.plans.config.resources[&resource];
        let (hook, role, verb, end): (_, _, _, fn(_) -> _) = match which {
            Program::Start => (configured.start.as_ref(), Role::Start, Verb::Start, End::Start),
            Program::Stop => (configured.stop.as_ref(), Role::Stop, Verb::Stop, End::Stop),
        };
        let ending = (which == Program::Stop).then(|| self.ending(&resource));
        let Some(hook) = hook else {
            if ending.is_none() {
                return self.pump.ended(leases::now(), &resource, run, end(Ok(())));
            }
            tokio::spawn(async move {
                let result = and_end(Ok(()), ending).await;
                tell(&done, Done::Run { resource, run, end: end(result) }).await;
            });
            return;
        };
        let hook = self.hook_run(hook, verb, role, resource.clone(), token, deadline);
        let room = Arc::clone(&self.runs.room);
        let mut cancel = self.runs.begin(run);
        tokio::spawn(async move {
            let result = tokio::select! {
                place = hook.place(room) => {
                    let result = hook.succeed(cancel).await;
                    drop(place);
                    and_end(result, ending).await
                }
                _ = &mut cancel => Err("was given up before its turn".to_owned()),
            };
            tell(&done, Done::Run { resource, run, end: end(result) }).await;
        });
    }
}

fn killed_text(Swept { processes }: Swept) -> String {
    match processes {
        0 => "no process is left of what was started".to_owned(),
        1 => "1 process was killed, and none is left".to_owned(),
        n => format!("{n} processes were killed, and none is left"),
    }
}

pub(super) fn proof(what: String) -> Proof {
    Proof { what, unix_ms: unix_ms() }
}

/// After its program, what has joined has to end. Who gives that up fences, which ends it as well.
async fn and_end(result: Result<(), String>, ending: Option<Ending>) -> Result<(), String> {
    let Some(ending) = ending else { return result };
    let ended = ending.see_through().await;
    result.and(ended)
}
