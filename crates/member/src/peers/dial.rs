//! Calling a member: again and again, at each of its addresses in turn.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tracing::{debug, info, warn};

use super::link::{Calling, Link};
use super::mesh::Peers;
use super::tcp::{Pace, expect_answers, repeat_soon, set_up};
use crate::config::{Address, Host};
use crate::tls::{Role, explain, principal_of, server_name};
use crate::wire::{Answer, HELLO_BYTES_MAX, Hello, Lane, WireError, read_message, write_message};

/// The shortest pause between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// Attempts that run side by side.
const ATTEMPTS_AT_ONCE: usize = 4;
/// How long a member may be out of reach before the log says so.
const TELL_AFTER: Duration = Duration::from_secs(1);

/// Why a member could not be called.
#[derive(Debug, thiserror::Error)]
enum CallError {
    #[error("{address}: {why}")]
    Unreachable { address: String, why: String },
    #[error("it refuses us: {0}")]
    Refused(crate::wire::Refused),
    #[error("it sent an unexpected answer: {0}")]
    Strange(#[from] WireError),
    #[error("it is not in formation.toml any more")]
    Unknown,
}

impl Peers {
    /// Begins to call everybody, and does not stop.
    pub fn call(self: &Arc<Self>) {
        for link in self.links.values() {
            for lane in Lane::ALL {
                tokio::spawn(keep_calling(Arc::clone(self), Arc::clone(link), lane));
            }
        }
    }
}

/// Calls `link`'s member on `lane`, for ever.
async fn keep_calling(peers: Arc<Peers>, link: Arc<Link>, lane: Lane) {
    let mut backoff = BACKOFF_MIN;
    let mut trouble = Trouble::default();
    loop {
        let pace = peers.pace();
        let began = Instant::now();
        let why = match call(&peers, &link, lane, pace).await {
            Ok(stream) => {
                info!(member = %link.name, lane = lane.name(), "connected");
                trouble = Trouble::default();
                link.with_state(|state| {
                    state.calling.insert(lane, Calling::Connected);
                    state.one_way_since = Some(std::time::Instant::now());
                    state.refused = None;
                });
                let why = tokio::select! {
                    biased;
                    refusal = peers.shared.tls.until_refused(stream.get_ref().1, Role::Server) => refusal.to_string(),
                    why = carry(&peers, &link, lane, stream, pace) => why.unwrap_or_else(|error| explain(&error)),
                };
                info!(member = %link.name, lane = lane.name(), why, "disconnected");
                if began.elapsed() > pace.backoff_max {
                    backoff = BACKOFF_MIN;
                }
                why
            }
            Err(error) => {
                let why = error.to_string();
                trouble.tell(&link, lane, &why);
                if matches!(error, CallError::Refused(_)) {
                    link.with_state(|state| state.refused = Some(why.clone()));
                }
                why
            }
        };
        link.with_state(|state| state.calling.insert(lane, Calling::Failed(why)));
        // A call that nobody answered was pause enough.
        rest(&link, lane, backoff.saturating_sub(began.elapsed()).max(BACKOFF_MIN)).await;
        backoff = (backoff * 2).min(pace.backoff_max);
    }
}

/// What the log says of a member that cannot be called: nothing for a moment, as it may just be starting; then each
/// reason once.
#[derive(Debug, Default)]
struct Trouble {
    since: Option<Instant>,
    told: Option<String>,
}

impl Trouble {
    fn tell(&mut self, link: &Link, lane: Lane, why: &str) {
        let since = *self.since.get_or_insert_with(Instant::now);
        if since.elapsed() < TELL_AFTER || self.told.as_deref() == Some(why) {
            debug!(member = %link.name, lane = lane.name(), why, "cannot connect");
            return;
        }
        warn!(member = %link.name, lane = lane.name(), why, "cannot connect");
        self.told = Some(why.to_owned());
    }
}

/// Waits for about `backoff`, or until the member shows itself.
async fn rest(link: &Link, lane: Lane, backoff: Duration) {
    let now = Instant::now();
    // Spread over the second half, so that members that lost each other do not knock in step.
    let spread = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
    let until = now + backoff.mul_f64(0.5 + spread / 2.0);
    tokio::select! {
        () = sleep_until(until) => {}
        () = link.shown[&lane].notified() => sleep_until(now + BACKOFF_MIN).await,
    }
}

async fn call(
    peers: &Arc<Peers>,
    link: &Arc<Link>,
    lane: Lane,
    pace: Pace,
) -> Result<TlsStream<TcpStream>, CallError> {
    let configuration = peers.shared.configuration.get();
    let member = configuration.formation.member(&link.name).ok_or(CallError::Unknown)?;
    let mut failure = CallError::Unknown;
    for address in &member.addresses {
        let attempt = || {
            let (peers, link, address) = (Arc::clone(peers), Arc::clone(link), address.clone());
            async move { call_at(&peers, &link, lane, pace, &address).await }
        };
        match timeout(pace.connect_within, hedged(pace.call_again_after, attempt)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error @ (CallError::Refused(_) | CallError::Strange(_)))) => return Err(error),
            Ok(Err(error)) => failure = error,
            Err(_elapsed) => {
                let why = format!("no answer within {:?}", pace.connect_within);
                failure = CallError::Unreachable { address: address.to_string(), why };
            }
        }
    }
    Err(failure)
}

async fn call_at(
    peers: &Peers,
    link: &Link,
    lane: Lane,
    pace: Pace,
    address: &Address,
) -> Result<TlsStream<TcpStream>, CallError> {
    let unreachable =
        |error: &io::Error| CallError::Unreachable { address: address.to_string(), why: explain(error) };
    let stream = hedged(pace.again_after, || connect(address.clone())).await.map_err(|e| unreachable(&e))?;
    repeat_soon(&stream);
    set_up(&stream, pace).map_err(|e| unreachable(&e))?;
    let tls = peers.shared.tls.get().client(&link.name).ok_or(CallError::Unknown)?;
    let connected = TlsConnector::from(tls).connect(server_name(), stream).await;
    let mut stream = connected.map_err(|e| unreachable(&e))?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    if let Ok(peer) = principal_of(chain) {
        link.with_state(|state| state.certificate_ends = Some(peer.validity.not_after));
    }
    let ours = peers.shared.configuration.get();
    let hello = Hello::with_digest(&ours.formation, ours.digest(), lane, peers.shared.boot);
    write_message(&mut stream, &hello.encode()).await.map_err(|e| unreachable(&e))?;
    let answer = read_message(&mut stream, HELLO_BYTES_MAX).await;
    let answer = match answer {
        Ok(Some(answer)) => Answer::decode(&answer)?,
        Ok(None) => return Err(unreachable(&io::ErrorKind::UnexpectedEof.into())),
        // With TLS 1.3 a caller learns only now that its certificate was refused.
        Err(WireError::Io(error)) => return Err(unreachable(&error)),
        Err(error) => return Err(error.into()),
    };
    match answer {
        Answer::Refused(why) => Err(CallError::Refused(why)),
        Answer::Welcome { configuration, .. } => {
            link.with_state(|state| state.configuration = Some(configuration));
            Ok(stream)
        }
    }
}

/// The first attempt that succeeds, or the last that fails. Until one has ended, another is begun beside them now and then: before TCP
/// has measured a round trip, it repeats a lost packet only after a second or more.
async fn hedged<T: Send + 'static, E: Send + 'static, F>(
    again_after: Duration,
    attempt: impl Fn() -> F,
) -> Result<T, E>
where
    F: Future<Output = Result<T, E>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    let mut ended = loop {
        if attempts.len() < ATTEMPTS_AT_ONCE {
            attempts.spawn(attempt());
        }
        if let Ok(Some(Ok(ended))) = timeout(again_after, attempts.join_next()).await {
            break ended;
        }
    };
    while ended.is_err()
        && let Some(Ok(next)) = attempts.join_next().await
    {
        ended = next;
    }
    ended
}

async fn connect(address: Address) -> io::Result<TcpStream> {
    match &address.host {
        Host::Ip(ip) => TcpStream::connect((*ip, address.port)).await,
        Host::Name(name) => TcpStream::connect((name.as_str(), address.port)).await,
    }
}

/// Sends what there is to send until the connection ends; says why it did.
async fn carry(
    peers: &Peers,
    link: &Link,
    lane: Lane,
    mut stream: TlsStream<TcpStream>,
    pace: Pace,
) -> io::Result<String> {
    let outbox = &link.outboxes[&lane];
    let mut renewals = peers.renewals.subscribe();
    let (mut byte, mut is_idle) = ([0_u8; 1], true);
    loop {
        let batch = tokio::select! {
            batch = outbox.take() => batch,
            ended = stream.read(&mut byte) => return Ok(match ended? {
                0 => "the other side has closed it".into(),
                _ => "the other side sent data out of turn".into(),
            }),
            _ = renewals.changed() => return Ok("reconnecting after a reload".into()),
            () = sleep(pace.idle_after()), if !is_idle => {
                expect_answers(stream.get_ref().0, None)?;
                is_idle = true;
                continue;
            }
        };
        if std::mem::take(&mut is_idle) {
            expect_answers(stream.get_ref().0, Some(pace.unanswered_max))?;
        }
        let sending = async {
            stream.write_all(&batch).await?;
            stream.flush().await
        };
        match timeout(pace.unanswered_max, sending).await {
            Ok(sent) => sent?,
            Err(_elapsed) => return Ok(format!("nothing could be sent for {:?}", pace.unanswered_max)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn an_attempt_that_hangs_is_overtaken() {
        let begun = Cell::new(0);
        let attempt = || {
            let number = begun.replace(begun.get() + 1);
            async move { if number == 2 { Ok::<_, ()>(number) } else { std::future::pending().await } }
        };
        assert_eq!(hedged(Duration::from_millis(1), attempt).await, Ok(2));
    }
}
