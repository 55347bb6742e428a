//! The lines of a connection, and who waits for which.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, mem};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

use super::error::ClientError;
use crate::request::{Event, FromDaemon, REPLY_BYTES_MAX, Reply, parse_from_daemon};

/// Room for lines that is kept: the status of ten thousand resources is two megabytes, and seldom asked for.
const LINE_BYTES_KEPT: usize = 64 * 1024;

#[derive(Default)]
pub(super) struct Waiting(Mutex<State>);

#[derive(Default)]
struct State {
    next_id: u64,
    closed: Option<Closed>,
    replies: BTreeMap<u64, Then>,
}

/// What is done with a reply.
type Then = Box<dyn FnOnce(Reply) + Send>;

impl fmt::Debug for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.state().replies.keys()).finish()
    }
}

/// Why nothing will be answered any more.
#[derive(Clone, Copy, Debug)]
pub(super) enum Closed {
    Ended,
    Garbled,
}

impl From<Closed> for ClientError {
    fn from(closed: Closed) -> Self {
        match closed {
            Closed::Ended => Self::Closed,
            Closed::Garbled => Self::Unexpected,
        }
    }
}

impl Waiting {
    /// The id of a new request; none if the connection has ended.
    pub(super) fn register(&self, then: Then) -> Option<u64> {
        let mut state = self.state();
        state.closed.is_none().then(|| {
            state.next_id += 1;
            let id = state.next_id;
            state.replies.insert(id, then);
            id
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn answer(&self, id: u64, reply: Reply) {
        let waiting = self.state().replies.remove(&id);
        if let Some(then) = waiting {
            then(reply);
        }
    }

    /// Answers all with an error: what the daemon says to somebody it does not serve.
    fn fail_all(&self, why: &str) {
        let waiting = mem::take(&mut self.state().replies);
        waiting.into_values().for_each(|then| then(Reply::Error { why: why.to_owned() }));
    }

    /// Ends all waiting: nobody is called any more.
    pub(super) fn close(&self, why: Closed) {
        let mut state = self.state();
        state.closed.get_or_insert(why);
        state.replies.clear();
    }

    pub(super) fn why_closed(&self) -> ClientError {
        let state = self.state();
        state.closed.unwrap_or(Closed::Ended).into()
    }
}

pub(super) async fn write_lines(to: OwnedWriteHalf, mut queue: mpsc::UnboundedReceiver<String>) {
    let mut to = BufWriter::new(to);
    while let Some(line) = queue.recv().await {
        if to.write_all(line.as_bytes()).await.is_err() || (queue.is_empty() && to.flush().await.is_err()) {
            return;
        }
    }
}

pub(super) async fn read_lines(from: OwnedReadHalf, events: mpsc::Sender<Event>, waiting: Arc<Waiting>) {
    let mut reader = BufReader::new(from);
    let mut line = Vec::new();
    let why = loop {
        line.clear();
        line.shrink_to(LINE_BYTES_KEPT);
        let bounded = (&mut reader).take(REPLY_BYTES_MAX as u64).read_until(b'\n', &mut line).await;
        if !matches!(bounded, Ok(1..)) {
            break Closed::Ended;
        }
        if line.last() != Some(&b'\n') {
            break if line.len() < REPLY_BYTES_MAX { Closed::Ended } else { Closed::Garbled };
        }
        match parse_from_daemon(&line) {
            Ok(FromDaemon::Reply(Some(id), reply)) => waiting.answer(id, reply),
            Ok(FromDaemon::Event(event)) => {
                // Nobody has to care for events.
                let _ = events.send(event).await;
            }
            // Said before it hung up on us: to no request of ours, since these bear ids.
            Ok(FromDaemon::Reply(None, Reply::Error { why })) => {
                waiting.fail_all(&why);
                break Closed::Ended;
            }
            Ok(FromDaemon::Reply(None, _)) | Err(_) => break Closed::Garbled,
        }
    };
    waiting.close(why);
}
