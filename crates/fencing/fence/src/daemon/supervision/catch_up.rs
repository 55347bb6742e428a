//! Prepares resources for a hand-over while they still run (docs/dependencies.md, "Planned stops").

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_backend::Verb;
use sitegate_backend::config::Resource;
use sitegate_backend::program::Role;
use sitegate_fence_client::request::Reply;
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::clock::boot_ns;
use tokio::sync::{mpsc, oneshot};

use crate::daemon::socket::requester::Requester;
use crate::daemon::work::completion::{Completion, tell};
use crate::daemon::work::launcher::Launcher;

/// The last catch-up of each resource. Dropping its sender cancels it.
#[derive(Debug, Default)]
pub(crate) struct CatchUps(BTreeMap<Name, oneshot::Sender<()>>);

impl CatchUps {
    /// Returns the reply, unless it follows later.
    pub(crate) fn begin(
        &mut self,
        requester: Requester,
        (name, token, within): (Name, Token, Duration),
        resource: &Resource,
        launcher: &Launcher,
        done: &mpsc::Sender<Completion>,
    ) -> Option<Reply> {
        let Some(stop) = &resource.stop else { return Some(Reply::Stopped { failed: None }) };
        let driver = stop.with_levels(resource.plan.drivers());
        let (mut attempt, cancel) =
            launcher.attempt(Verb::Stop, name.clone(), boot_ns(), Role::CatchUp, within);
        attempt.token = token;
        self.0.insert(name, cancel);
        let done = done.clone();
        tokio::spawn(async move {
            let failed = driver.catch_up(attempt).await.err().map(|error| error.to_string());
            tell(&done, Completion::CaughtUp(requester, failed)).await;
        });
        None
    }

    pub(crate) fn cancel(&mut self, resource: &Name) {
        self.0.remove(resource);
    }
}
