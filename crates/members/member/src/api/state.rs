//! The state that the API's handlers share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use sitegate_assess::Snapshot;
use sitegate_config::profiles;
use sitegate_protocol::{CommandId, Identities, Membership, Now, Span};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::error::ApiError;
use super::limits::Limits;
use crate::event_loop::{Handle, now};
use crate::journal::Journal;
use crate::peer_clients::PeerClients;
use crate::peers::Peers;
use crate::problems::Monitor;
use crate::state::shared::Shared;

/// How long the first commit of a process may take: a disk that takes longer hangs.
const LOOK_WITHIN: Duration = Duration::from_secs(2);

/// A snapshot older than this means that a commit is stuck. The loop publishes one at least once a second,
/// except during a commit.
const STUCK_AFTER: Span = Span::from_secs(3);

/// A request for a reload. The reply lists the changes, or why there were none.
pub type Reload = oneshot::Sender<Result<sitegate_api::Reloaded, ReloadRefused>>;

/// A reload that was refused, with the complete message for the operator.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ReloadRefused(pub(crate) String);

/// The state that the API's handlers share.
#[derive(Debug)]
pub struct Api {
    /// The state that the whole process shares.
    pub shared: Arc<Shared>,
    /// The other members.
    pub peers: Arc<Peers>,
    /// The handle on the event loop.
    pub handle: Handle,
    /// The journal.
    pub journal: Journal,
    /// The queue of the task that reloads.
    pub reloads: mpsc::Sender<Reload>,
    /// The counter for command ids.
    pub commands: AtomicU64,
    /// The rate limits of the callers.
    pub limits: Limits,
    /// Finds the problems.
    pub monitor: Monitor,
}

/// The snapshot and the time from which one reply is made.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The state that the loop published last.
    pub snapshot: Arc<Snapshot>,
    /// The time of the request. Remaining lease times count from here.
    pub now: Now,
}

impl Observed {
    /// The age of the snapshot, if it is so old that a commit must be stuck.
    pub(super) fn stuck_for(&self) -> Option<Span> {
        let age = self.now.since_at_most(self.snapshot.at);
        (age > STUCK_AFTER).then_some(age)
    }
}

impl Api {
    /// The member's current state, from the last snapshot. This does not wait for the loop.
    pub(super) async fn look(&self) -> Result<Observed, ApiError> {
        observe(&self.handle).await
    }

    /// The members. Until their first change they are those of formation.toml, and have no identities here.
    pub(super) fn membership(&self, observed: &Observed) -> Arc<Membership> {
        let view = &observed.snapshot.view;
        view.membership.clone().unwrap_or_else(|| {
            let listed = profiles(&self.shared.configuration.get().formation);
            Arc::new(Membership::original(Identities { epoch: view.epoch, of: BTreeMap::new() }, &listed))
        })
    }

    /// Whether status and configuration show `membership` or a newer one.
    pub(super) fn follows(&self, observed: &Observed, membership: &Membership) -> bool {
        let configuration = self.shared.configuration.get();
        let shown = [&observed.snapshot.view.membership, &configuration.committed().membership];
        shown.iter().all(|shown| shown.as_ref().is_some_and(|shown| shown.rank() >= membership.rank()))
    }

    /// The version of the configuration that this member runs with.
    pub(super) fn config_version(&self) -> u64 {
        self.shared.following.version()
    }

    pub(super) fn clients(&self) -> PeerClients {
        PeerClients { shared: Arc::clone(&self.shared), resolver: self.peers.resolver().clone() }
    }

    pub(super) fn next_command(&self) -> CommandId {
        CommandId(self.commands.fetch_add(1, Ordering::Relaxed))
    }
}

/// The state that the loop behind `handle` has last published.
///
/// # Errors
/// Status 503: the loop has ended, or its first commit hangs.
pub async fn observe(handle: &Handle) -> Result<Observed, ApiError> {
    match timeout(LOOK_WITHIN, handle.look()).await {
        Ok(Ok(snapshot)) => Ok(Observed { snapshot, now: now() }),
        Ok(Err(gone)) => Err(ApiError::unavailable(gone.to_string(), "try again in a moment")),
        Err(_elapsed) => Err(ApiError::unavailable(
            format!("the first commit has been running for more than {LOOK_WITHIN:?}"),
            "check the disk under state-dir",
        )),
    }
}
