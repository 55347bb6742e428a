//! How other tasks send requests to the loop.

use std::sync::Arc;
use std::time::Duration;

use sitegate_assess::Snapshot;
use sitegate_protocol::{Caller, Command, CommandId, Reply};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Where readers find the latest snapshot; there is none before the first commit.
pub(super) type Published = tokio::sync::watch::Receiver<Option<Arc<Snapshot>>>;

/// How many requests may wait for the loop.
const REQUESTS_WAITING_MAX: usize = 64;
/// How many replies one command can get, from "recorded" to its result.
const REPLIES_MAX: usize = 4;
/// How long a flush waits for a loop that is never idle, or whose disk hangs.
const FLUSH_WITHIN: Duration = Duration::from_secs(5);

/// A request to the loop.
#[derive(Debug)]
pub enum Request {
    /// A command. Its progress goes to the sender.
    Command(CommandId, Command, Caller, mpsc::Sender<Reply>),
    /// The command's caller no longer waits.
    Abandon(CommandId),
    /// The settings have changed.
    Reload,
    /// Drops the sender once all earlier requests are handled and published.
    Flush(oneshot::Sender<()>),
    /// Sets whether this site is about to shut down.
    Departing(bool),
    /// Begins or cancels a drill of this lease.
    Drill(sitegate_protocol::TicketName, sitegate_protocol::Token, bool),
    /// The ticket's `before-acquire` check has passed outside the protocol.
    CheckRecovered(sitegate_protocol::TicketName),
    /// Ends the loop, between two commits.
    Stop,
}

/// Sends requests to the loop, and reads its snapshots. Clones share it.
#[derive(Clone, Debug)]
pub struct Handle {
    requests: mpsc::Sender<Request>,
    published: Published,
}

/// The loop has ended, and this process is about to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this member is shutting down")]
pub struct Gone;

impl Handle {
    /// A handle, and the loop's end of its queue.
    pub(super) fn new(published: Published) -> (Self, mpsc::Receiver<Request>) {
        let (requests, queue) = mpsc::channel(REQUESTS_WAITING_MAX);
        (Self { requests, published }, queue)
    }

    /// Sends a request.
    ///
    /// # Errors
    /// If the loop has ended.
    pub async fn ask(&self, request: Request) -> Result<(), Gone> {
        self.requests.send(request).await.map_err(|_| Gone)
    }

    /// Waits until readers see the effect of all that the loop has been sent.
    pub(crate) async fn flush(&self) -> Result<(), Gone> {
        let (done, is_done) = oneshot::channel();
        self.ask(Request::Flush(done)).await?;
        let _ = timeout(FLUSH_WITHIN, is_done).await;
        Ok(())
    }

    /// Queues a request before the loop runs.
    ///
    /// # Panics
    /// If the queue is full or closed, which cannot happen before the loop runs.
    pub fn ask_at_start(&self, request: Request) {
        self.requests.try_send(request).expect("the queue has room before the loop runs");
    }

    /// The latest snapshot. Waits only for the first commit of this process.
    ///
    /// # Errors
    /// If the loop has ended before that.
    pub async fn look(&self) -> Result<Arc<Snapshot>, Gone> {
        let mut published = self.published.clone();
        let first = published.wait_for(Option::is_some).await.map_err(|_| Gone)?;
        first.clone().ok_or(Gone)
    }

    /// The last snapshot; `None` before the first commit of this process.
    #[must_use]
    pub fn latest(&self) -> Option<Arc<Snapshot>> {
        self.published.borrow().clone()
    }

    /// Waits for a snapshot that is newer than the last one read through this handle.
    ///
    /// # Errors
    /// If the loop has ended.
    pub async fn next(&mut self) -> Result<Arc<Snapshot>, Gone> {
        self.published.changed().await.map_err(|_| Gone)?;
        self.published.borrow_and_update().clone().ok_or(Gone)
    }

    /// Creates the channel for a command's replies.
    #[must_use]
    pub fn replies() -> (mpsc::Sender<Reply>, mpsc::Receiver<Reply>) {
        mpsc::channel(REPLIES_MAX)
    }
}
