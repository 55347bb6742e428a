//! Reads and writes the lines of a connection, and matches replies to pending requests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fmt, mem};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

use super::error::ClientError;
use crate::request::{Event, FromDaemon, REPLY_BYTES_MAX, Reply, parse_from_daemon};

/// The capacity that the line buffer keeps between lines. The status of 10 000 resources has 2 MB, but is
/// seldom requested.
const LINE_BYTES_KEPT: usize = 64 * 1024;

#[derive(Default)]
pub(super) struct Waiting(Mutex<State>);

#[derive(Default)]
struct State {
    next_id: u64,
    closed: Option<Closed>,
    replies: BTreeMap<u64, Then>,
}

/// The callback for a reply.
type Then = Box<dyn FnOnce(Reply) + Send>;

impl fmt::Debug for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.state().replies.keys()).finish()
    }
}

/// Why the connection has ended.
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

    /// Fails all pending requests with the error that the daemon sends to a client that it refuses.
    fn fail_all(&self, why: &str) {
        let waiting = mem::take(&mut self.state().replies);
        waiting.into_values().for_each(|then| then(Reply::Error { why: why.to_owned() }));
    }

    /// Drops the callbacks of all pending requests, and accepts no new ones.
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
                // The caller may have dropped its `Events`.
                let _ = events.send(event).await;
            }
            // An error without an id answers no request: the daemon is about to close the connection.
            Ok(FromDaemon::Reply(None, Reply::Error { why })) => {
                waiting.fail_all(&why);
                break Closed::Ended;
            }
            Ok(FromDaemon::Reply(None, _)) | Err(_) => break Closed::Garbled,
        }
    };
    waiting.close(why);
}
