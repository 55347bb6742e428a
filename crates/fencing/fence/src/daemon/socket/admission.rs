//! Admits clients. Each user has separate limits, so that none can lock out or delay a site daemon or another
//! user.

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

use super::access::{AccessRules, Peer, Rights};
use super::connection::{Connection, FromClient, OUT_BYTES_MAX, WRITE_WITHIN};

/// The most connections of one user: enough for a site daemon, its successor and some status queries. Users
/// who join get more, for each program that watches its ticket.
const CLIENTS_MAX: usize = 64;
/// The most bytes in one user's pending requests, including those being parsed. A client that sends more
/// waits until earlier requests are done, which bounds the daemon's memory.
const REQUEST_BYTES_MAX: usize = 4 * LINE_BYTES_MAX;
/// The most bytes queued for all clients of one user: as much as for four clients that read nothing. It
/// bounds the daemon's memory.
const OUT_BYTES_OF_ALL_MAX: usize = 4 * OUT_BYTES_MAX;

/// The remaining quota of one user's clients.
#[derive(Debug)]
struct Room {
    places: Arc<Semaphore>,
    bytes_in: Arc<Semaphore>,
    bytes_out: Arc<Semaphore>,
}

impl Room {
    fn new(bytes_in: usize, bytes_out: usize) -> Self {
        let semaphore = |permits| Arc::new(Semaphore::new(permits));
        let places = semaphore(CLIENTS_MAX);
        let bytes_in = semaphore(bytes_in);
        Self { places, bytes_in, bytes_out: semaphore(bytes_out) }
    }

    fn connection(&self, client: ClientId, peer: Peer, to: mpsc::Sender<FromClient>) -> Connection {
        let room_in = Arc::clone(&self.bytes_in);
        let room_out = Arc::clone(&self.bytes_out);
        Connection { client, peer, to, room_in, room_out }
    }
}

/// The quotas of all users. Only users that fenced.toml names get an entry.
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
pub(crate) async fn accept(listener: UnixListener, rules: AccessRules, to: mpsc::Sender<FromClient>) {
    let mut rooms = Rooms::default();
    let mut next = 0;
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                next += 1;
                match admit(&stream, &rules, &mut rooms) {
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
                // Most likely the descriptors have run out, and only a later attempt can succeed.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// The client's identity and its share of the quota, or why it is refused.
fn admit(
    stream: &UnixStream,
    rules: &AccessRules,
    rooms: &mut Rooms,
) -> Result<(Peer, OwnedSemaphorePermit), String> {
    let credentials =
        stream.peer_cred().map_err(|error| format!("cannot read the client's credentials: {error}"))?;
    let uid = credentials.uid();
    let Some(peer) = rules.admits(credentials) else {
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
        // The client may have gone already.
        let _ = timeout(WRITE_WITHIN, stream.write_all(line.as_bytes())).await;
    }
}
