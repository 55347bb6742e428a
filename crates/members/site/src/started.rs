//! The tickets whose start has succeeded here, until their stop or fence begins. The protocol tracks that neither
//! for manual tickets nor across a restart.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_fence_client::wire::{Activity, Deadline};
use sitegate_protocol::{TicketName, Token};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long after the start of this daemon a question waits for the fence daemon's status.
const KNOWN_WITHIN: Duration = Duration::from_secs(2);

/// A service that has started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) token: Token,
    /// The deadline that an earlier process has left, if the service had started by then.
    pub(super) inherited_until: Option<Deadline>,
}

/// Clones share the tickets, which are `None` until the fence daemon has answered.
#[derive(Clone, Debug)]
pub(super) struct Started {
    runs: watch::Sender<Option<BTreeMap<TicketName, Run>>>,
    known_by: Instant,
}

impl Default for Started {
    fn default() -> Self {
        Self { runs: watch::Sender::default(), known_by: Instant::now() + KNOWN_WITHIN }
    }
}

impl Started {
    /// Takes over the services that run, if this is the fence daemon's first `status`.
    pub(super) fn inherit(&self, status: &Status) {
        let runs = status.resources.iter().filter_map(|resource| match resource.state {
            ResourceState::Armed { token, deadline, activity: Activity::Started, .. } => {
                Some((resource.name.clone(), Run { token, inherited_until: Some(deadline) }))
            }
            _ => None,
        });
        self.runs.send_modify(|known| _ = known.get_or_insert_with(|| runs.collect()));
    }

    /// Records the token under which `ticket` runs.
    pub(super) fn begin(&self, ticket: &TicketName, token: Token) {
        if self.get(ticket).is_none_or(|run| run.token != token) {
            let run = Run { token, inherited_until: None };
            self.runs.send_modify(|runs| _ = runs.get_or_insert_default().insert(ticket.clone(), run));
        }
    }

    pub(super) fn end(&self, ticket: &TicketName) {
        self.runs.send_modify(|runs| _ = runs.as_mut().map(|runs| runs.remove(ticket)));
    }

    pub(super) fn get(&self, ticket: &TicketName) -> Option<Run> {
        self.runs.borrow().as_ref()?.get(ticket).copied()
    }

    /// Like [`get`](Self::get), but waits a moment for the fence daemon if this daemon has just started.
    pub(super) async fn look_up(&self, ticket: &TicketName) -> Option<Run> {
        let mut runs = self.runs.subscribe();
        let _ = timeout_at(self.known_by, async { runs.wait_for(Option::is_some).await.is_ok() }).await;
        self.get(ticket)
    }
}
