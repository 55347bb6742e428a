//! One client's connection. It reads and writes lines, and makes no decisions.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::request::{
    LINE_BYTES_MAX, REPLY_BYTES_MAX, Reply, Request, parse_request, reply_line,
};
use sitegate_fence_client::{findings, roll, site};
use sitegate_host::reload;
use sitegate_sans_io::fence::ClientId;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter, Interest};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;
use tracing::debug;

use super::access::Peer;

/// How many requests of all clients may wait for the daemon to take them.
pub(crate) const REQUESTS_MAX: usize = 1024;
/// How many extensions one request may have: two for each of 10 000 resources. A request is handled in one
/// go.
const EXTENSIONS_MAX: usize = 20_000;
/// How many lines may be queued for a client before it is disconnected: enough for simultaneous events of 10
/// 000 resources.
const LINES_MAX: usize = 32 * 1024;
/// How many bytes may be queued for a client: two of the longest replies.
pub(crate) const OUT_BYTES_MAX: usize = 2 * REPLY_BYTES_MAX;
/// How many lines are written at a time.
const WRITE_LINES_MAX: usize = 64;

/// How long a client may take to read one batch of lines before it is disconnected.
pub(crate) const WRITE_WITHIN: Duration = Duration::from_secs(10);

/// How often to check whether a client that has closed its sending side still reads. A client that is gone
/// must not keep its slot while a fence that it ordered is running.
const LOOK_FOR_READER: Duration = Duration::from_secs(1);

/// Lines on their way to a client, bounded in number and bytes.
#[derive(Clone, Debug)]
pub(crate) struct Outbox {
    lines: mpsc::Sender<Line>,
    /// This client's quota of bytes.
    room: Arc<Semaphore>,
    /// The quota of bytes that all clients of this user share.
    room_of_all: Arc<Semaphore>,
}

/// A queued line. It holds its shares of the client's and the user's quota until it is written.
pub(crate) type Line = (String, [OwnedSemaphorePermit; 2]);

impl Outbox {
    pub(crate) fn new(room_of_all: Arc<Semaphore>) -> (Self, mpsc::Receiver<Line>) {
        let (lines, queue) = mpsc::channel(LINES_MAX);
        (Self { lines, room: Arc::new(Semaphore::new(OUT_BYTES_MAX)), room_of_all }, queue)
    }

    /// Queues a line. Returns false if the quota is used up, or the client is gone.
    pub(crate) fn push(&self, line: String) -> bool {
        let share = share(line.len());
        let Ok(own) = Arc::clone(&self.room).try_acquire_many_owned(share) else { return false };
        let Ok(of_all) = Arc::clone(&self.room_of_all).try_acquire_many_owned(share) else { return false };
        self.lines.try_send((line, [own, of_all])).is_ok()
    }

    /// Queues a line as soon as the quota allows.
    async fn add(&self, line: String) {
        let share = share(line.len());
        let Ok(own) = Arc::clone(&self.room).acquire_many_owned(share).await else { return };
        let Ok(of_all) = Arc::clone(&self.room_of_all).acquire_many_owned(share).await else { return };
        // A client that is gone needs no answer.
        let _ = self.lines.send((line, [own, of_all])).await;
    }
}

/// A length as a number of permits. One that is too large to count never gets its permits.
fn share(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

#[derive(Debug)]
pub(crate) enum FromClient {
    Connected {
        client: ClientId,
        peer: Peer,
        outbox: Outbox,
        /// Ends the connection at once.
        cut: oneshot::Sender<()>,
    },
    Request {
        client: ClientId,
        id: Option<u64>,
        request: Request,
        /// The request's share of its user's quota, held until it is answered.
        room: OwnedSemaphorePermit,
    },
    /// A request of `sitegate reload`, with its share like any other request.
    Reload { client: ClientId, request: reload::Request, _room: OwnedSemaphorePermit },
    /// A request at the seat or a node of a site of several nodes.
    Roll { client: ClientId, request: roll::Request, room: OwnedSemaphorePermit },
    /// A request that only the site daemon makes.
    Site { client: ClientId, line: site::Line },
    /// A subscription to the findings.
    Findings { client: ClientId, _room: OwnedSemaphorePermit },
    /// The client will send no more requests, but may still wait for replies.
    Finished { client: ClientId },
    /// The client has gone, or was disconnected.
    Gone { client: ClientId },
}

/// The state of one connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) client: ClientId,
    pub(crate) peer: Peer,
    pub(crate) to: mpsc::Sender<FromClient>,
    /// The user's quota for pending requests.
    pub(crate) room_in: Arc<Semaphore>,
    /// The user's quota for queued replies and events.
    pub(crate) room_out: Arc<Semaphore>,
}

impl Connection {
    pub(crate) async fn serve(self, stream: UnixStream, _place: OwnedSemaphorePermit) {
        let Self { client, peer, to, .. } = &self;
        let client = *client;
        let peer = *peer;
        let (read, write) = stream.into_split();
        let (outbox, queue) = Outbox::new(Arc::clone(&self.room_out));
        let (cut, is_cut) = oneshot::channel();
        if to.send(FromClient::Connected { client, peer, outbox: outbox.clone(), cut }).await.is_err() {
            return;
        }
        let reader = async {
            self.read_lines(read, outbox).await;
            // The daemon drops the sender of `queue` after the last reply, which ends the writer.
            let _ = to.send(FromClient::Finished { client }).await;
            pending::<()>().await;
        };
        tokio::select! {
            () = reader => {}
            () = write_lines(write, queue) => {}
            // Only a sent value disconnects the client. A dropped sender does not.
            Ok(()) = is_cut => {}
        }
        let _ = to.send(FromClient::Gone { client }).await;
        debug!(?client, "disconnected");
    }

    async fn read_lines(&self, from: OwnedReadHalf, outbox: Outbox) {
        let mut from = BufReader::new(from);
        let mut line = Vec::new();
        loop {
            line.clear();
            let read = (&mut from).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).await;
            if !matches!(read, Ok(1..)) {
                return;
            }
            if line.last() != Some(&b'\n') {
                if line.len() >= LINE_BYTES_MAX {
                    let why =
                        format!("the request is longer than {LINE_BYTES_MAX} bytes; closing the connection");
                    answer(&outbox, None, &Reply::Error { why }).await;
                }
                // A partial line from a client that has disconnected is discarded.
                return;
            }
            if !self.hand_over(&line, &outbox).await {
                return;
            }
        }
    }

    /// Passes a line to the loop as soon as the quota allows. Returns false if the loop has ended.
    async fn hand_over(&self, line: &[u8], outbox: &Outbox) -> bool {
        let client = self.client;
        let Ok(room) = Arc::clone(&self.room_in).acquire_many_owned(share(line.len())).await else {
            return false;
        };
        match parse_request(line) {
            Ok((id, Request::Extend { set, .. }))
                if set.iter().map(|extension| extension.named().len().max(1)).sum::<usize>()
                    > EXTENSIONS_MAX =>
            {
                let why = format!("at most {EXTENSIONS_MAX} resources can be extended in one request");
                answer(outbox, id, &Reply::Error { why }).await;
                true
            }
            Ok((id, request)) => {
                self.to.send(FromClient::Request { client, id, request, room }).await.is_ok()
            }
            Err((id, error)) => {
                if let Ok(request) = serde_json::from_slice(line) {
                    return self.to.send(FromClient::Reload { client, request, _room: room }).await.is_ok();
                }
                if serde_json::from_slice::<findings::Request>(line).is_ok() {
                    return self.to.send(FromClient::Findings { client, _room: room }).await.is_ok();
                }
                if let Ok(request) = serde_json::from_slice(line) {
                    return self.to.send(FromClient::Roll { client, request, room }).await.is_ok();
                }
                drop(room);
                if let Ok(line) = serde_json::from_slice(line) {
                    return self.to.send(FromClient::Site { client, line }).await.is_ok();
                }
                debug!(?client, "rejected a request: {error}");
                answer(outbox, id, &Reply::Error { why: error.to_string() }).await;
                true
            }
        }
    }
}

/// Writes the queued lines until the queue ends or the client stops reading.
async fn write_lines(to: OwnedWriteHalf, mut queue: mpsc::Receiver<Line>) {
    let mut to = BufWriter::new(to);
    let mut lines = Vec::new();
    let mut look = tokio::time::interval(LOOK_FOR_READER);
    loop {
        tokio::select! {
            count = queue.recv_many(&mut lines, WRITE_LINES_MAX) => {
                if count == 0 {
                    return;
                }
                let written = async {
                    for (line, _room) in lines.drain(..) {
                        to.write_all(line.as_bytes()).await?;
                    }
                    if queue.is_empty() { to.flush().await } else { Ok(()) }
                };
                if !matches!(timeout(WRITE_WITHIN, written).await, Ok(Ok(()))) {
                    return;
                }
            }
            _ = look.tick() => {
                let ready = timeout(WRITE_WITHIN, to.get_ref().ready(Interest::WRITABLE)).await;
                if !matches!(ready, Ok(Ok(ready)) if !ready.is_write_closed()) {
                    return;
                }
            }
        }
    }
}

async fn answer(outbox: &Outbox, id: Option<u64>, reply: &Reply) {
    if let Ok(line) = reply_line(id, reply) {
        outbox.add(line).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn total_queued_output_is_bounded() {
        let all = Arc::new(Semaphore::new(5));
        let [(one, mut first), (other, _second)] = [Outbox::new(Arc::clone(&all)), Outbox::new(all)];
        assert!(one.push("three".to_owned()), "as much as there is room for");
        assert!(!other.push("x".to_owned()));
        drop(first.recv().await);
        assert!(other.push("x".to_owned()));
    }

    #[tokio::test]
    async fn queued_output_per_client_is_bounded_in_bytes() {
        let (outbox, mut queue) = Outbox::new(Arc::new(Semaphore::new(4 * OUT_BYTES_MAX)));
        let line = "x".repeat(REPLY_BYTES_MAX);
        assert!(outbox.push(line.clone()) && outbox.push(line.clone()));
        assert!(!outbox.push("x".to_owned()), "no room for a byte more");
        drop(queue.recv().await);
        assert!(outbox.push(line), "there is again, once one is written");
        drop(queue);
        assert!(!outbox.push(String::new()), "nobody reads");
    }
}
