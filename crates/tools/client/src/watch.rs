//! Following one ticket on the fence daemon's socket.

use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_fence_client::status::Watched;
use sitegate_fence_client::wire::{Name, Token};
use sitegate_fence_client::{Client, ClientError, Event, Events};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::known::Known;
use crate::section::{NotHeld, Section};
use crate::tenure::{Tenure, now};

/// The time limit for a reply of the fence daemon. No reply here depends on a hook.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The first delay before reconnecting. It doubles with each attempt.
const AGAIN_FIRST: Duration = Duration::from_millis(50);
/// The longest delay before reconnecting. A restarted daemon is back within a second.
const AGAIN_MAX: Duration = Duration::from_secs(1);

/// A watched ticket. Only its newest state is kept, however seldom the caller reads it.
///
/// The watch reconnects whenever the connection is lost. Meanwhile the last known lease counts until its
/// deadline, since only a fence ends a lease earlier.
#[derive(Debug)]
pub struct Watch {
    known: watch::Receiver<Known>,
    following: JoinHandle<()>,
}

/// Why a ticket cannot be watched.
#[derive(Debug, thiserror::Error)]
pub enum WatchError {
    /// The fence daemon is unreachable, or has refused the request.
    #[error("cannot watch the ticket {ticket}")]
    Refused {
        /// The ticket.
        ticket: Name,
        /// The cause.
        source: ClientError,
    },
    /// The fence daemon did not answer in time.
    #[error("sitegate-fenced at {} did not answer within {} s", socket.display(), ANSWER_WITHIN.as_secs())]
    Silent {
        /// The fence daemon's socket.
        socket: PathBuf,
    },
}

impl Watch {
    /// Connects to `sitegate-fenced`. Needs a tokio runtime with I/O and time.
    ///
    /// # Errors
    /// [`WatchError`] if the daemon does not answer, the ticket does not exist, or this user may not connect.
    pub async fn connect(socket: &Path, ticket: Name) -> Result<Self, WatchError> {
        let link = Link::new(socket, &ticket).await?;
        let (tell, known) = watch::channel(Known::from(&link.found));
        let following = tokio::spawn(follow(socket.to_path_buf(), ticket, link, tell));
        Ok(Self { known, following })
    }

    /// The current lease, if this site holds the ticket.
    #[must_use]
    pub fn tenure(&self) -> Option<Tenure> {
        self.known.borrow().tenure.filter(|tenure| tenure.is_valid(now()))
    }

    /// Waits until the ticket is held here.
    pub async fn held(&mut self) -> Tenure {
        loop {
            // This also marks the state as seen, so that only a later change wakes the loop.
            if let Some(tenure) = self.known.borrow_and_update().tenure.filter(|t| t.is_valid(now())) {
                return tenure;
            }
            self.changed().await;
        }
    }

    /// Waits until the lease with this token has been fenced, or its deadline has passed.
    pub async fn lost(&mut self, token: Token) {
        loop {
            let tenure = self.known.borrow_and_update().tenure.filter(|tenure| tenure.token == token);
            let left = tenure.map_or(Duration::ZERO, |tenure| tenure.remaining(now()));
            if left.is_zero() {
                return;
            }
            // A change or the deadline ends the wait. The next iteration finds out which.
            let _ = timeout(left, self.changed()).await;
        }
    }

    /// Waits until the ticket's state changes. While the ticket is held, the deadline changes about once a
    /// second.
    pub async fn changed(&mut self) {
        if self.known.changed().await.is_err() {
            // The task that follows the ticket ends early only by a panic. The state then never changes
            // again.
            std::future::pending::<()>().await;
        }
    }

    /// Enters a critical section that takes at most `needed`.
    ///
    /// # Errors
    /// [`NotHeld`] if this site does not hold the ticket for that long.
    pub fn enter(&self, needed: Duration) -> Result<Section, NotHeld> {
        Section::enter(self.known.clone(), needed, now())
    }

    /// How long a process that has joined the ticket's resource may take to end after SIGTERM; `None` if no
    /// user may join.
    #[must_use]
    pub fn join_within(&self) -> Option<Duration> {
        self.known.borrow().join_within
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.following.abort();
    }
}

/// A connection that reports on the ticket.
struct Link {
    /// Keeps the connection open.
    _client: Client,
    events: Events,
    found: Watched,
}

impl Link {
    async fn new(socket: &Path, ticket: &Name) -> Result<Self, WatchError> {
        let connecting = async {
            let (client, events, _status) = Client::connect(socket, None, false).await?;
            let found = client.watch(ticket.clone()).await?;
            Ok(Self { _client: client, events, found })
        };
        match timeout(ANSWER_WITHIN, connecting).await {
            Ok(linked) => linked.map_err(|source| WatchError::Refused { ticket: ticket.clone(), source }),
            Err(_elapsed) => Err(WatchError::Silent { socket: socket.to_path_buf() }),
        }
    }
}

async fn follow(socket: PathBuf, ticket: Name, mut link: Link, tell: watch::Sender<Known>) {
    loop {
        while let Some(event) = link.events.next().await {
            if let Event::Resource(notice) = event {
                tell.send_if_modified(|known| known.hear(&notice));
            }
        }
        link = again(&socket, &ticket).await;
        tell.send_replace(Known::from(&link.found));
    }
}

async fn again(socket: &Path, ticket: &Name) -> Link {
    let mut wait = AGAIN_FIRST;
    loop {
        tokio::time::sleep(wait).await;
        if let Ok(link) = Link::new(socket, ticket).await {
            return link;
        }
        wait = (wait * 2).min(AGAIN_MAX);
    }
}
