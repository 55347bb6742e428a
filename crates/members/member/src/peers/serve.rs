//! Serves a connection from another member: checks its frames, and queues them for the event loop.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use sitegate_config::MemberName;
use sitegate_protocol::{MemberId, ValidFrame};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;
use tracing::{error, info, warn};

use super::handshake::{answer, exchange, sender};
use super::link::{Link, Version};
use super::mesh::Peers;
use super::silence::SILENT_MAX;
use super::tcp::{MESSAGE_WITHIN, for_slow_links, set_up};
use crate::peers::repeats::Tally;
use crate::tls::{Peer, Principal, Standing, explain};
use crate::wire::{
    ECHO, Extras, HELLO_BYTES_MAX, Hello, HelloReply, Lane, PACKET_BYTES_MAX, PADDING_BYTES_MAX, Packet,
    REPORT_BYTES_MAX, Refused, Sender, VERSION_PROBES, VERSION_REPORTS, WireError, decode, encode_greeting,
    padding_of, read_length, read_message, read_rest, report_length, write_message,
};

/// How often the caller gets an echo while the event loop has no room for its frames, so that it does not
/// replace the connection.
const BUSY_ECHO_EVERY: Duration = Duration::from_millis(250);

/// Serves a connection that `caller`, a member by its certificate, has opened, until it ends. Errors are
/// logged, and affect no other connection.
pub async fn serve(peers: &Arc<Peers>, mut stream: TlsStream<TcpStream>, address: SocketAddr, caller: &Peer) {
    let Principal::Member(name) = &caller.principal else { return };
    if let Some(link) = link_named(peers, name) {
        link.with_state(|state| state.certificate = Some(caller.validity));
    }
    let complaints = &peers.shared.complaints;
    let now = SystemTime::now();
    match caller.standing(now) {
        Standing::Valid => {}
        Standing::Expiring => complaints.about_certificate(name, || {
            let days = caller.validity.days_left(now);
            format!("a member's certificate expires soon, in {days} days: run `sitegate pki renew`")
        }),
        Standing::NotYetValid => complaints
            .about_certificate(name, || "a member's certificate is not valid yet: check the clocks".into()),
        Standing::Expired => complaints.about_certificate(name, || {
            "a member's certificate has expired: run `sitegate pki renew`".into()
        }),
    }
    if let Err(error) = set_up(stream.get_ref().0, peers.pace()) {
        warn!(member = %name, %error, "cannot set up a connection");
    }
    listen_to(peers, name, &mut stream, address.ip()).await;
}

/// Reads from `stream`, which is authenticated as `caller`, until it ends.
pub async fn serve_stream(
    peers: &Peers,
    caller: MemberId,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    address: IpAddr,
) {
    if let Some(link) = peers.link(caller) {
        listen_to(peers, &link.name, stream, address).await;
    }
}

fn link_named(peers: &Peers, name: &MemberName) -> Option<Arc<Link>> {
    peers.links.get().values().find(|link| link.name == *name).cloned()
}

async fn listen_to(
    peers: &Peers,
    name: &MemberName,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    address: IpAddr,
) {
    let complaints = &peers.shared.complaints;
    let within = for_slow_links(MESSAGE_WITHIN, &peers.shared.configuration.get().formation);
    match timeout(within, greet(peers, name, stream, address)).await {
        // The caller judges a check by whether the echo arrives.
        Ok(Ok(Some((_, greeted)))) if greeted.is_path_check => {
            drop(timeout(SILENT_MAX, answer_check(stream)).await);
        }
        Ok(Ok(Some((link, greeted)))) => {
            // The member is up and accepted, so we can connect back without a pause.
            link.shown.values().for_each(tokio::sync::Notify::notify_one);
            let served = async {
                let why = Served::begin(peers, &link, greeted).run(stream).await;
                complaints.note_end(address, name, greeted.lane, why);
            };
            link.while_open(served).await;
        }
        Ok(Ok(None)) => {}
        Ok(Err(error)) => complaints
            .about(address, || format!("member {name} sent a bad handshake: {}", wire_error(&error))),
        Err(_elapsed) => {
            complaints.about(address, || format!("member {name} did not finish its handshake in time"));
        }
    }
}

/// The content of a caller's hello.
#[derive(Clone, Copy, Debug)]
struct Greeted {
    lane: Lane,
    boot: u128,
    has_probes: bool,
    has_reports: bool,
    is_path_check: bool,
}

async fn greet(
    peers: &Peers,
    name: &MemberName,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    address: IpAddr,
) -> Result<Option<(Arc<Link>, Greeted)>, WireError> {
    let Some(message) = read_message(stream, HELLO_BYTES_MAX).await? else { return Ok(None) };
    let hello = Hello::decode(&message)?;
    let theirs = Sender::of::<Hello>(&message);
    let ours = peers.shared.configuration.get();
    let link = link_named(peers, name);
    let complain =
        |why: &str| peers.shared.complaints.about(address, || format!("refused member {name}: {why}"));
    let answer = answer(&ours, name, &hello, theirs);
    if link.is_none() && matches!(answer, HelloReply::Welcome { .. }) {
        peers.shared.complaints.about(address, || {
            format!("a connection used this member's own certificate: are there two members named {name}?")
        });
        return Ok(None);
    }
    write_message(stream, &encode_greeting(&answer, &Extras::ours(), sender(&ours))).await?;
    if let Some(theirs) = theirs
        && let Some(why) = exchange(stream, &ours, (name, theirs), &peers.inbox).await?
    {
        complain(&why.to_string());
        return Ok(None);
    }
    // A former member with the same name is no evidence about the link to its successor.
    match (
        answer,
        link.filter(|link| {
            theirs.is_none_or(|it| it.id == link.member) || answer == HelloReply::Refused(Refused::IdMap)
        }),
    ) {
        (HelloReply::Welcome { version, .. }, link) => {
            let Some(link) = link else { return Ok(None) };
            let extras = Extras::of::<Hello>(&message);
            let is_path_check = extras.as_ref().is_some_and(|extras| extras.is_path_check);
            link.welcomed(hello.configuration, Version::new(version, extras));
            let has_probes = version >= VERSION_PROBES;
            return Ok(Some((
                link,
                Greeted {
                    lane: hello.lane,
                    boot: hello.boot,
                    has_probes,
                    has_reports: version >= VERSION_REPORTS,
                    is_path_check,
                },
            )));
        }
        (HelloReply::Refused(why), Some(link)) => note_refusal(&link, in_our_words(why, &hello)),
        (HelloReply::Refused(why), None) => complain(&in_our_words(why, &hello)),
    }
    Ok(None)
}

/// Why this member has refused a caller.
fn in_our_words(refused: Refused, hello: &Hello) -> String {
    match refused {
        Refused::IdMap => "its formation.toml has different members, ids or roles".into(),
        Refused::Version { oldest, .. } => {
            let hint =
                if hello.newest < oldest { ", and this formation needs a later one: upgrade it" } else { "" };
            format!("it supports protocol versions {} to {}{hint}", hello.oldest, hello.newest)
        }
        Refused::NotListed => "the formation has no such member, as far as this member knows".into(),
        Refused::CallerRetired => "it was removed from the formation".into(),
        Refused::Retired => "this member was removed from the formation".into(),
    }
}

fn note_refusal(link: &Link, why: String) {
    let tally = link.refusals.lock().unwrap_or_else(PoisonError::into_inner).failed(&why, Instant::now());
    if let Some(Tally { failures, for_s }) = tally {
        error!(member = %link.name, why, failures, for_s, "refused a member");
    }
    link.with_state(|state| state.refused = state.refused.take().or(Some(why)));
}

/// Echoes the one probe of a connection that checks the path.
async fn answer_check(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Result<(), WireError> {
    if let Some(padding) = read_length(stream).await?.and_then(padding_of) {
        read_rest(stream, padding, PADDING_BYTES_MAX.into()).await?;
        echo(stream).await;
    }
    Ok(())
}

/// Replies to a probe. A failure is ignored: frames that have arrived are still good, and reading finds the
/// end of the connection.
async fn echo(stream: &mut (impl AsyncWrite + Unpin)) {
    let sent = async {
        stream.write_all(&ECHO).await?;
        stream.flush().await
    };
    let _ = timeout(MESSAGE_WITHIN, sent).await;
}

/// A connection on which a member reaches us.
struct Served<'p> {
    peers: &'p Peers,
    link: &'p Link,
    greeted: Greeted,
    number: u64,
}

/// The most connections from one member on one lane. A further one ends the oldest.
const PER_LANE_MAX: usize = 4;

/// The counter for connection numbers.
static CONNECTIONS: AtomicU64 = AtomicU64::new(1);

impl<'p> Served<'p> {
    fn begin(peers: &'p Peers, link: &'p Link, greeted: Greeted) -> Self {
        let number = CONNECTIONS.fetch_add(1, Ordering::Relaxed);
        link.called[&greeted.lane].send_modify(|open| {
            open.insert(number);
            if open.len() > PER_LANE_MAX {
                open.pop_first();
            }
        });
        info!(member = %link.name, lane = greeted.lane.name(), "accepted a connection");
        Self { peers, link, greeted, number }
    }

    /// Reads frames until the connection ends, and returns the error, if any.
    async fn run(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Option<String> {
        let mut open = self.link.called[&self.greeted.lane].subscribe();
        let has_probes = self.greeted.has_probes;
        loop {
            let length = tokio::select! {
                length = read_length(stream) => length,
                () = sleep(SILENT_MAX), if has_probes => return Some(format!("the connection was silent for {SILENT_MAX:?}")),
                _ = open.wait_for(|open| !open.contains(&self.number)) => {
                    return Some("the peer opened too many connections".into());
                }
            };
            let length = match length {
                Ok(Some(length)) => length,
                Ok(None) => return None,
                // A process that ends with an unread echo resets its connection.
                Err(WireError::Io(error)) if error.kind() == io::ErrorKind::ConnectionReset => return None,
                Err(error) => return Some(wire_error(&error)),
            };
            let padding = padding_of(length).filter(|_| has_probes);
            let report = report_length(length).filter(|_| self.greeted.has_reports);
            let (length, most) = match (padding, report) {
                (Some(padding), _) => (padding, PADDING_BYTES_MAX.into()),
                (None, Some(length)) => (length, REPORT_BYTES_MAX),
                (None, None) => (length, PACKET_BYTES_MAX),
            };
            let message = match timeout(MESSAGE_WITHIN, read_rest(stream, length, most)).await {
                Ok(Ok(message)) => message,
                Ok(Err(error)) => return Some(wire_error(&error)),
                Err(_elapsed) => return Some("receiving a message timed out".into()),
            };
            if padding.is_some() {
                echo(stream).await;
                continue;
            }
            if report.is_some() {
                self.take_report(&message);
                continue;
            }
            let mut taking = pin!(self.take(&message));
            loop {
                match timeout(BUSY_ECHO_EVERY, &mut taking).await {
                    Ok(Ok(())) => break,
                    Ok(Err(why)) => return Some(why),
                    Err(_elapsed) if has_probes => echo(stream).await,
                    Err(_elapsed) => {}
                }
            }
        }
    }

    /// Takes a peer's report. A bad report does not end the connection, which also carries votes.
    fn take_report(&self, message: &[u8]) {
        match crate::wire::decode_report(message) {
            Ok(report) => self.link.reported(report, self.number, self.greeted.boot),
            Err(error) => self
                .peers
                .shared
                .complaints
                .about_member(&self.link.name, || format!("dropped a report: {error}")),
        }
    }

    async fn take(&self, message: &[u8]) -> Result<(), String> {
        let count = &self.peers.shared.metrics.lanes[self.greeted.lane];
        count.received(message.len());
        let packet: Packet = decode(message).map_err(|error| error.to_string())?;
        let member: MemberId = self.link.member;
        self.peers.shared.suspicion.heard(member, self.greeted.boot, packet.sent);
        match ValidFrame::check(packet.frame, member, &self.peers.shared.settings.get()) {
            Ok(frame) => {
                self.link.heard(&frame.as_frame().bodies, self.greeted.lane);
                if self.peers.inbox.put(frame).await {
                    Ok(())
                } else {
                    Err("this member is shutting down".into())
                }
            }
            Err(misbehaved) => {
                count.refused.add(1);
                let complaints = &self.peers.shared.complaints;
                complaints.about_member(&self.link.name, || format!("dropped a frame: {misbehaved}"));
                Ok(())
            }
        }
    }
}

impl Drop for Served<'_> {
    fn drop(&mut self) {
        self.link.called[&self.greeted.lane].send_if_modified(|open| open.remove(&self.number));
        self.link.ended(self.number);
    }
}

fn wire_error(error: &WireError) -> String {
    match error {
        WireError::Io(error) => explain(error),
        error => error.to_string(),
    }
}
