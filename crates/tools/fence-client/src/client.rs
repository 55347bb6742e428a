//! The client. One connection carries any number of concurrent requests, and the events that the daemon
//! pushes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};

use crate::request::{Event, LineError, Reply, Request, request_line};
use crate::status::{Deadlines, Extended, HistoryEntry, Joined, Status, TestedResource, Watched};
use crate::wire::{Deadline, Extension, Incarnation, Name, Reason, Receipt, Token};

mod connection;
mod error;

pub use error::ClientError;

use connection::{Closed, Waiting, read_lines, write_lines};

/// How many events may wait to be read.
const EVENTS_MAX: usize = 1024;

/// A connection to `sitegate-fenced`. Clones share it; it closes with the last one.
#[derive(Clone, Debug)]
pub struct Client {
    /// Unbounded, but holds at most one line for each pending request.
    lines: mpsc::UnboundedSender<String>,
    waiting: Arc<Waiting>,
}

/// The events pushed by the daemon, in order. The stream ends with the connection. It must be read: while it
/// is full, replies wait as well.
#[derive(Debug)]
pub struct Events(mpsc::Receiver<Event>);

impl Events {
    /// The next event; `None` once the connection has ended.
    pub async fn next(&mut self) -> Option<Event> {
        self.0.recv().await
    }
}

impl Client {
    /// Connects without subscribing to events.
    ///
    /// # Errors
    /// [`ClientError::Connect`].
    pub async fn open(path: &Path) -> Result<Self, ClientError> {
        Self::begin(path).await.map(|(client, _events)| client)
    }

    /// Connects and sends `hello`. `site` is this site's name, which the daemon passes to hooks. With
    /// `watch`, the events of all resources arrive in [`Events`].
    ///
    /// # Errors
    /// [`ClientError::Connect`], or any error of a request.
    pub async fn connect(
        path: &Path,
        site: Option<Name>,
        watch: bool,
    ) -> Result<(Self, Events, Status), ClientError> {
        let (client, events) = Self::begin(path).await?;
        let status = client.ask_status(&Request::Hello { site, watch }).await?;
        Ok((client, events, status))
    }

    async fn begin(path: &Path) -> Result<(Self, Events), ClientError> {
        let connected = UnixStream::connect(path).await;
        let stream = connected.map_err(|source| ClientError::Connect { path: path.to_path_buf(), source })?;
        let (read, write) = stream.into_split();
        let (lines, queue) = mpsc::unbounded_channel();
        let (events, event_queue) = mpsc::channel(EVENTS_MAX);
        let waiting = Arc::new(Waiting::default());
        tokio::spawn(write_lines(write, queue));
        tokio::spawn(read_lines(read, events, Arc::clone(&waiting)));
        Ok((Self { lines, waiting }, Events(event_queue)))
    }

    /// Arms a resource; returns the deadline in force once that is durable.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn arm(
        &self,
        resource: Name,
        token: Token,
        deadline: Deadline,
        incarnation: Incarnation,
    ) -> Result<Deadline, ClientError> {
        match self.ask(&Request::Arm { resource, token, deadline, incarnation }).await? {
            Reply::Armed { deadline, .. } => Ok(deadline),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Extends deadlines, and returns those that were refused. All others are in force.
    ///
    /// # Errors
    /// [`ClientError`]. No extension is then known to be in force.
    pub async fn extend(
        &self,
        incarnation: Incarnation,
        set: Vec<Extension>,
    ) -> Result<Extended, ClientError> {
        match self.ask(&Request::Extend { incarnation, set }).await? {
            Reply::Extended(extended) => Ok(extended),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Runs `start` to its end; the inner error is why it failed.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn start(&self, resource: Name, token: Token) -> Result<Result<(), String>, ClientError> {
        match self.ask(&Request::Start { resource, token }).await? {
            Reply::Started { failed } => Ok(failed.map_or(Ok(()), Err)),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Runs `stop` to its end; the inner error is why it failed.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn stop(&self, resource: Name, token: Token) -> Result<Result<(), String>, ClientError> {
        match self.ask(&Request::Stop { resource, token }).await? {
            Reply::Stopped { failed } => Ok(failed.map_or(Ok(()), Err)),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Fences the resource for all tokens up to `token`, and waits without a time limit for the receipt.
    /// [`Events`] show the progress.
    ///
    /// # Errors
    /// [`ClientError`]. After [`ClientError::Closed`], reconnect and repeat the request: it returns the same
    /// receipt.
    pub async fn fence(&self, resource: Name, token: Token, reason: Reason) -> Result<Receipt, ClientError> {
        match self.ask(&Request::Fence { resource, token, reason }).await? {
            Reply::Receipt(receipt) => Ok(receipt),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// The state of the daemon and of all resources.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn status(&self) -> Result<Status, ClientError> {
        self.ask_status(&Request::Status {}).await
    }

    /// The current deadlines, and whether anything else has changed: see [`Status::take_over`].
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn deadlines(&self) -> Result<Deadlines, ClientError> {
        match self.ask(&Request::Deadlines {}).await? {
            Reply::Deadlines(deadlines) => Ok(deadlines),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Sets whether `sitegated` runs on this node of a cluster, and returns the status. If the setting
    /// changes, the daemon restarts, and the client must reconnect.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn seat(&self, here: bool) -> Result<Status, ClientError> {
        self.ask_status(&Request::Seat { here }).await
    }

    /// Subscribes this connection's [`Events`] to `resource`, including each new deadline. Returns the
    /// resource's current state.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn watch(&self, resource: Name) -> Result<Watched, ClientError> {
        match self.ask(&Request::Watch { resource }).await? {
            Reply::Watched(watched) => Ok(*watched),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Passes all attributes that the ticket of `resource` has at this site to the daemon.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn say(&self, resource: Name, attributes: BTreeMap<String, String>) -> Result<(), ClientError> {
        match self.ask(&Request::Say { resource, attributes }).await? {
            Reply::Said {} => Ok(()),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Adds this process and its future children to the processes that a fence of `resource` kills.
    ///
    /// # Errors
    /// [`ClientError`]. After [`ClientError::Closed`], the process may have joined.
    pub async fn join(&self, resource: Name) -> Result<Joined, ClientError> {
        match self.ask(&Request::Join { resource }).await? {
            Reply::Joined(joined) => Ok(joined),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Tests the fence plan of one resource or of all, without fencing.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn test(&self, resource: Option<Name>) -> Result<Vec<TestedResource>, ClientError> {
        match self.ask(&Request::Test { resource }).await? {
            Reply::Tested { resources } => Ok(resources),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Recent events of one resource or of all, oldest first. `limit` selects only the newest ones.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn history(
        &self,
        resource: Option<Name>,
        limit: Option<usize>,
    ) -> Result<Vec<HistoryEntry>, ClientError> {
        match self.ask(&Request::History { resource, limit }).await? {
            Reply::History { entries } => Ok(entries),
            _ => Err(ClientError::Unexpected),
        }
    }

    /// Sends `request` without waiting, so that thousands can be pending. The task that reads the connection
    /// calls `then` with the reply, or never if the connection ends first. Requests are sent in the order of
    /// the calls.
    pub fn send(&self, request: &Request, then: impl FnOnce(Result<Reply, ClientError>) + Send + 'static) {
        self.send_line(|id| request_line(id, request), then);
    }

    pub(crate) fn send_line(
        &self,
        line: impl FnOnce(u64) -> Result<String, LineError>,
        then: impl FnOnce(Result<Reply, ClientError>) + Send + 'static,
    ) {
        let answered = |reply| {
            then(match reply {
                Reply::Refused { refusal, .. } => Err(ClientError::Refused(refusal)),
                Reply::Error { why } => Err(ClientError::Failed(why)),
                reply => Ok(reply),
            });
        };
        let Some(id) = self.waiting.register(Box::new(answered)) else { return };
        let line = line(id).expect("requests have no values that JSON cannot hold");
        if self.lines.send(line).is_err() {
            self.waiting.close(Closed::Ended);
        }
    }

    async fn ask_status(&self, request: &Request) -> Result<Status, ClientError> {
        match self.ask(request).await? {
            Reply::Status(status) => Ok(status),
            _ => Err(ClientError::Unexpected),
        }
    }

    async fn ask(&self, request: &Request) -> Result<Reply, ClientError> {
        let (answer, reply) = oneshot::channel();
        // The caller may have stopped waiting.
        self.send(request, |reply| drop(answer.send(reply)));
        reply.await.map_err(|_| self.waiting.why_closed())?
    }
}
