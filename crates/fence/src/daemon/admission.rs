//! Letting clients in. Each user has its own limits, so that none can shut out a site daemon or another user, or make it wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::request::{LINE_BYTES_MAX, Reply, reply_line};
use sitegate_sans_io::fence::ClientId;
use tokio::io::AsyncWriteExt;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tracing::{debug, warn};

use super::access::{Gate, Peer, Rights};
use super::connection::{Connection, FromClient, OUT_BYTES_MAX, WRITE_WITHIN};

/// How many clients of one user may be connected: a site daemon, its successor, some status queries; more is a mistake. Of those
/// who join, as many as a site has programs that watch their ticket.
const CLIENTS_MAX: usize = 64;
/// How many bytes one user's requests that are under way may have had as lines, those that are being understood among them. A client that
/// sends more waits until those before are done, so that the memory they take stays small: four of the longest lines.
const REQUEST_BYTES_MAX: usize = 4 * LINE_BYTES_MAX;
/// How many bytes may wait for all clients of one user: that of four that read nothing. It bounds the daemon's memory; more than a
/// site daemon and some status queries have to be told is a mistake.
const OUT_BYTES_OF_ALL_MAX: usize = 4 * OUT_BYTES_MAX;

/// Room for the clients of one user.
#[derive(Debug)]
struct Room {
    places: Arc<Semaphore>,
    bytes_in: Arc<Semaphore>,
    bytes_out: Arc<Semaphore>,
}

impl Room {
    fn new(bytes_in: usize, bytes_out: usize) -> Self {
        let semaphore = |permits| Arc::new(Semaphore::new(permits));
        let (places, bytes_in) = (semaphore(CLIENTS_MAX), semaphore(bytes_in));
        Self { places, bytes_in, bytes_out: semaphore(bytes_out) }
    }

    fn connection(&self, client: ClientId, peer: Peer, to: mpsc::Sender<FromClient>) -> Connection {
        let (room_in, room_out) = (Arc::clone(&self.bytes_in), Arc::clone(&self.bytes_out));
        Connection { client, peer, to, room_in, room_out }
    }
}

/// Room for all clients. Only users that fenced.toml has named get here.
#[derive(Debug, Default)]
struct Rooms(BTreeMap<(u32, Rights), Room>);

impl Rooms {
    fn of(&mut self, peer: Peer) -> &Room {
        self.0.entry((peer.uid, peer.rights)).or_insert_with(|| match peer.rights {
            Rights::Everything => Room::new(REQUEST_BYTES_MAX, OUT_BYTES_OF_ALL_MAX),
            Rights::Join => Room::new(LINE_BYTES_MAX, OUT_BYTES_MAX),
        })
    }
}

/// Accepts clients for ever.
pub(super) async fn accept(listener: UnixListener, gate: Gate, to: mpsc::Sender<FromClient>) {
    let mut rooms = Rooms::default();
    let mut next = 0;
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                next += 1;
                match admit(&stream, &gate, &mut rooms) {
                    Ok((peer, place)) => {
                        let client = ClientId(next);
                        debug!(?client, ?peer, "connected");
                        let connection = rooms.of(peer).connection(client, peer, to.clone());
                        tokio::spawn(connection.serve(stream, place));
                    }
                    Err(why) => drop(tokio::spawn(turn_away(stream, why))),
                }
            }
            Err(error) => {
                warn!("cannot accept a client: {error}");
                // Out of descriptors, most likely: until one is free there is nothing to do but to try again.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Who has connected, and a place for it; or why it is turned away.
fn admit(
    stream: &UnixStream,
    gate: &Gate,
    rooms: &mut Rooms,
) -> Result<(Peer, OwnedSemaphorePermit), String> {
    let credentials =
        stream.peer_cred().map_err(|error| format!("cannot read the client's credentials: {error}"))?;
    let uid = credentials.uid();
    let Some(peer) = gate.admits(credentials) else {
        let pid = credentials.pid();
        warn!(uid, pid, "refused a client: its user is not allowed to connect");
        return Err(format!(
            "user {uid} may not use this socket: add it to allow-uid in fenced.toml, or run as root"
        ));
    };
    let place = Arc::clone(&rooms.of(peer).places).try_acquire_owned();
    let place = place.map_err(|_| format!("this user already has {CLIENTS_MAX} connections: close some"))?;
    Ok((peer, place))
}

async fn turn_away(mut stream: UnixStream, why: String) {
    if let Ok(line) = reply_line(None, &Reply::Error { why }) {
        // Whether it still wants to know is its own affair.
        let _ = timeout(WRITE_WITHIN, stream.write_all(line.as_bytes())).await;
    }
}
