//! The results of tasks and threads, on their way back to the loop.

use sitegate_backend::cluster::ClusterEvent;
use sitegate_backend::{BackendError, Health, Presence};
use sitegate_deadman::RunId;
use sitegate_fence_client::request::Reply;
use sitegate_fence_client::roll;
use sitegate_fence_client::status::TestedResource;
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::process::Process;
use sitegate_sans_io::fence::{ClientId, End};
use sitegate_sans_io::monitor::Check;
use tokio::sync::mpsc;

use super::joined::NotJoined;
use crate::daemon::socket::requester::Requester;

/// The result of one resource's regular tests.
#[derive(Debug)]
pub(crate) struct Tested {
    pub(crate) ticket: Name,
    /// Why its start or its fence would fail.
    pub(crate) failure: Option<String>,
    /// Whether that failure is its start's.
    pub(crate) fails_start: bool,
    /// Why it could run without its ticket. That refuses nothing, because no other site is better.
    pub(crate) unproven: Option<String>,
    /// Why a crash of its service could end in a reset. That refuses nothing either.
    pub(crate) fragile: Option<String>,
    pub(crate) outdated: Option<String>,
}

/// How many completions may wait for the loop, which takes them all in one turn. A sender that finds the
/// queue full waits for that turn.
pub(crate) const COMPLETIONS_MAX: usize = 1024;

/// The result of work outside the loop.
#[derive(Debug)]
pub(crate) enum Completion {
    /// The end of something that the deadman has ordered.
    Run { resource: Name, run: RunId, end: End },
    /// The end of a `status` hook.
    Status { resource: Name, run: RunId, found: Result<Presence, BackendError> },
    /// The end of a check by the monitor.
    Monitored(Check, Result<Health, BackendError>),
    /// The main process of a monitored service has ended.
    Died(Name),
    /// The end of a resource's announcements, with the first failure.
    Announced { resource: Name, run: u64, failure: Option<String> },
    /// Something was observed in a cluster.
    Cluster(ClusterEvent),
    /// The result of moving a joining process into its resource.
    Joined(Joining, Result<(), NotJoined>),
    /// The roll is durable, so this client can have its reply.
    Roll(ClientId, roll::Reply),
    /// The end of a review, unless it could not be done.
    Reviewed(Option<Reviewed>),
    /// The resources whose readiness was tested, each with why it could not start.
    Readiness(Vec<Tested>),
    /// The end of the site daemon's check with this number.
    Checked(Requester, u64, Reply),
    /// The end of a catch-up, with why it has failed.
    CaughtUp(Requester, Option<String>),
    /// A serialized answer, such as the facts of a resource.
    Line(Requester, String),
    /// The end of a try of a plan.
    Tried(Requester, Tried),
    /// The end of a test.
    Tested(Requester, Vec<TestedResource>),
    /// The serialized replies for these queries.
    Read(Vec<Requester>, Vec<String>),
}

/// The result of a plan that was run short of its reset.
#[derive(Debug)]
pub(crate) struct Tried {
    pub(crate) resource: Name,
    pub(crate) run: u64,
    /// Why the host must not be reset.
    pub(crate) why: String,
    pub(crate) failure: Option<String>,
}

/// The result of a review.
#[derive(Debug, Default)]
pub(crate) struct Reviewed {
    /// The first error for which a reload would refuse the file.
    pub(crate) error: Option<String>,
    /// The old plans that cannot stop anything any more, each with the cause.
    pub(crate) broken: Vec<(Name, String)>,
}

/// A process that is joining a resource.
#[derive(Clone, Debug)]
pub(crate) struct Joining {
    pub(crate) requester: Requester,
    pub(crate) resource: Name,
    pub(crate) process: Process,
    /// Whether the process was not part of the resource before.
    pub(crate) new: bool,
    pub(crate) token: Token,
}

/// Sends a completion to the loop. Waits if the queue is full, so that none is lost.
pub(crate) async fn tell(done: &mpsc::Sender<Completion>, end: Completion) {
    // The receiver is dropped only when the daemon ends.
    let _ = done.send(end).await;
}
