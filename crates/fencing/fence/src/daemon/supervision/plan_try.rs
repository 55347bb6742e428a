//! Runs a plan short of its reset while the resource stays armed (docs/resets.md).
//!
//! The site daemon asks for that before it fences a ticket that no other site would take over. No receipt
//! follows, and the deadline stays in force.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use sitegate_backend::config::{Config, Level};
use sitegate_backend::program::Role;
use sitegate_backend::{Attempt, NoMachine, Verb, leases};
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::{Name, Reason, Span, Token};
use sitegate_host::clock::{boot_ns, duration_ns};
use tokio::sync::{Semaphore, oneshot};
use tracing::error;

use crate::containment::Containment;
use crate::daemon::socket::findings::Findings;
use crate::daemon::socket::requester::Requester;
use crate::daemon::work::completion::{Completion, Tried, tell};
use crate::daemon::work::launcher::Launcher;
use crate::daemon::work::runs::Runs;

/// The try of each resource that still counts. Dropping its senders cancels its levels.
#[derive(Debug, Default)]
pub(crate) struct PlanTries {
    tries: BTreeMap<Name, (u64, Vec<oneshot::Sender<()>>)>,
    /// Holds the tries to `concurrency`, as fences are. It lives as long as any try does.
    room: Weak<Semaphore>,
}

impl PlanTries {
    pub(crate) fn begin(
        &mut self,
        requester: Requester,
        (resource, token, why): (Name, Token, String),
        config: &Config,
        launcher: &Launcher,
        runs: &Runs,
    ) {
        let plan = &config.resources[&resource].plan;
        let run = boot_ns();
        // Nodes hand in their receipts only for a real fence.
        let is_tried =
            |level: &&Level| !level.driver.descriptor().restarts_machine() && !plan.waits_for_nodes();
        let prepare = |(part, level): (u32, &Level)| {
            let (mut attempt, cancel) = launcher.attempt(
                Verb::Fence,
                resource.clone(),
                run + u64::from(part),
                Role::trial(run, part),
                level.within,
            );
            attempt.token = token;
            attempt.environment.reason = Reason::new("release").expect("a word is a reason");
            ((level.clone(), attempt), cancel)
        };
        let (levels, cancels) = (0..).zip(plan.levels.iter().take_while(is_tried)).map(prepare).unzip();
        self.tries.insert(resource.clone(), (run, cancels));
        let containment = runs.programs.containment.clone();
        let kill_within = config.kill_within;
        let done = runs.done.clone();
        let room = self.room.upgrade().unwrap_or_else(|| Arc::new(Semaphore::new(config.concurrency.get())));
        self.room = Arc::downgrade(&room);
        tokio::spawn(async move {
            // The semaphore is never closed.
            let _place = room.acquire().await;
            let failure = try_levels(levels, &containment, kill_within).await;
            tell(&done, Completion::Tried(requester, Tried { resource, run, why, failure })).await;
        });
    }

    pub(crate) fn end(&mut self, Tried { resource, run, why, failure }: &Tried, findings: &mut Findings) {
        if self.tries.get(resource).is_none_or(|(current, _)| current != run) {
            return;
        }
        let Some(failure) = failure else { return self.cancel(resource, findings) };
        self.tries.remove(resource);
        if findings.restate(Kind::StopFails, Some(resource), None, &format!("{why}; {failure}")) {
            error!(ticket = %resource, "cannot stop the service, and keeps the ticket without a reset: {why}; {failure}");
        }
    }

    /// Cancels the resource's try, because the resource is started or fenced, or the try has succeeded.
    pub(crate) fn cancel(&mut self, resource: &Name, findings: &mut Findings) {
        self.tries.remove(resource);
        findings.end(&[Kind::StopFails], Some(resource));
    }
}

/// Kills before and after each level, as a fence does. Returns why no level has succeeded.
async fn try_levels(
    levels: Vec<(Level, Attempt)>,
    containment: &Containment,
    kill_within: Duration,
) -> Option<String> {
    let mut failure = None;
    for (number, (level, mut attempt)) in (1..).zip(levels) {
        // After a cancellation, the processes may be those of a new start.
        if attempt.cancel.try_recv() != Err(oneshot::error::TryRecvError::Empty) {
            break;
        }
        let resource = attempt.resource.clone();
        attempt.environment.deadline = leases::now().after(Span::from_nanos(duration_ns(attempt.within)));
        let _ = containment.kill_while_armed(&resource, kill_within).await;
        let fenced = match level.driver.fence(attempt, &mut NoMachine).await {
            Ok(_) => {
                containment.kill_while_armed(&resource, kill_within).await.map_err(|left| left.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        failure = Some(format!("level {number} of the fence plan failed: {}", fenced.err()?));
    }
    failure
}
