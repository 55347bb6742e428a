//! One attempt to connect to a member: its addresses, TLS, and the hello.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use sitegate_api::LinkFault;
use sitegate_config::{Address, FormationDigest};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::handshake::{exchange, sender, version_oldest};
use super::link::{Link, Version};
use super::mesh::Peers;
use super::tcp::{Pace, repeat_soon, set_up};
use crate::net::{Packets, connect, first_success, hedged};
use crate::state::shared::Shared;
use crate::tls::{Fingerprint, explain, is_tls, principal_of, server_name};
use crate::wire::{
    Extras, HELLO_BYTES_MAX, Hello, HelloReply, Lane, Refused, Sender, VERSION_CHANGES, VERSION_NEWEST,
    VERSION_OLDEST, WireError, encode_greeting, read_message, write_message,
};

/// Why a member could not be called.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The network has failed, or the member is down.
    #[error("{0}")]
    Unreachable(String, Option<LinkFault>),
    /// The member accepts connections, but is too slow for a handshake.
    #[error("{0}")]
    Unanswered(String),
    /// Something answers, but with the wrong certificate or protocol, or it does not accept our certificate.
    #[error("{0}")]
    Mismatch(String),
    #[error("the peer refused the connection: {0}")]
    Refused(Refused),
}

impl From<io::Error> for CallError {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut};
        let text = explain(&error);
        match error.kind() {
            _ if is_tls(&error) => Self::Mismatch(text),
            ConnectionRefused => Self::Unreachable(text, Some(LinkFault::Rejected)),
            TimedOut | HostUnreachable | NetworkUnreachable => {
                Self::Unreachable(text, Some(LinkFault::Silent))
            }
            _ => Self::Unreachable(text, None),
        }
    }
}

impl From<WireError> for CallError {
    fn from(error: WireError) -> Self {
        match error {
            // With TLS 1.3 a caller learns only from the answer that its certificate was refused.
            WireError::Io(error) => error.into(),
            error => Self::Mismatch(format!("unexpected reply from the peer: {error}")),
        }
    }
}

impl CallError {
    pub(super) fn fault(&self) -> Option<LinkFault> {
        match self {
            Self::Unreachable(_, fault) => fault.clone(),
            Self::Mismatch(_) => Some(LinkFault::Mismatch),
            Self::Unanswered(_) | Self::Refused(_) => None,
        }
    }

    /// One error for several: a refusal if there is one, and else `text`. A known `fault` outranks theirs.
    fn of_all<'e>(
        errors: impl Iterator<Item = &'e Self>,
        text: String,
        mut fault: Option<LinkFault>,
    ) -> Self {
        let (mut is_mismatch, mut is_unanswered) = (false, false);
        for error in errors {
            match error {
                Self::Refused(_) => return error.clone(),
                Self::Mismatch(_) => is_mismatch = true,
                Self::Unanswered(_) => is_unanswered = true,
                Self::Unreachable(..) => fault = fault.or_else(|| error.fault()),
            }
        }
        match (is_mismatch, is_unanswered) {
            (true, _) => Self::Mismatch(text),
            (false, true) => Self::Unanswered(text),
            (false, false) => Self::Unreachable(text, fault),
        }
    }
}

/// The facts about this member that a peer learns only when a connection is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Introduction {
    formation: FormationDigest,
    certificate: Option<Fingerprint>,
}

impl Introduction {
    pub(super) fn current(shared: &Shared) -> Self {
        let certificate = shared.tls.get().credentials.reports().first().map(|own| own.fingerprint);
        Self { formation: shared.configuration.get().digest(), certificate }
    }
}

/// A connection that the member has welcomed.
pub(super) struct Called {
    pub(super) stream: TlsStream<TcpStream>,
    /// The version of the wire.
    pub(super) version: u16,
    /// The introduction as of the start of the call. A reload during the call makes it outdated.
    pub(super) introduction: Introduction,
    pub(super) pace: Pace,
}

/// The inputs of a call. Attempts run as tasks, so each has a clone.
#[derive(Clone)]
pub(super) struct Call {
    peers: Arc<Peers>,
    link: Arc<Link>,
    lane: Lane,
    introduction: Introduction,
    pub(super) pace: Pace,
}

impl Call {
    pub(super) fn new(peers: &Arc<Peers>, link: &Arc<Link>, lane: Lane) -> Self {
        let introduction = Introduction::current(&peers.shared);
        Self { peers: Arc::clone(peers), link: Arc::clone(link), lane, introduction, pace: peers.pace() }
    }

    /// Tries the member's addresses in order, without waiting for one that hangs.
    pub(super) async fn make(self) -> Result<Called, CallError> {
        let configuration = self.peers.shared.configuration.get();
        let member = configuration.formation.member(&self.link.name).ok_or_else(unknown)?;
        let attempts = configuration
            .addresses_of(member)
            .into_iter()
            .map(|address| self.clone().at_host(address))
            .collect();
        first_success(self.pace.call_again_after, attempts).await.map_err(|errors| {
            let text = errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
            CallError::of_all(errors.iter(), text, None)
        })
    }

    async fn at_host(self, address: Address) -> Result<Called, CallError> {
        let resolver = &self.peers.resolver;
        let called = resolver.reach(&address, self.pace.again_after, |socket| self.clone().at_socket(socket));
        called.await.map_err(|unreached| {
            let text = format!("{address}: {}", unreached.describe(ToString::to_string));
            let fault = unreached.is_unresolved().then_some(LinkFault::Unresolved);
            CallError::of_all(unreached.attempts.iter().map(|(_, error)| error), text, fault)
        })
    }

    async fn at_socket(self, socket: SocketAddr) -> Result<Called, CallError> {
        let was_accepted = Arc::new(AtomicBool::new(false));
        let attempt = || {
            let call = self.clone();
            let was_accepted = Arc::clone(&was_accepted);
            async move {
                let stream = call.connect(socket, Packets::Small).await?;
                was_accepted.store(true, Ordering::Relaxed);
                call.shake_hands(stream, &Extras::ours()).await
            }
        };
        let within = self.pace.connect_within;
        timeout(within, hedged(self.pace.call_again_after, attempt)).await.unwrap_or_else(|_elapsed| {
            Err(if was_accepted.load(Ordering::Relaxed) {
                CallError::Unanswered(format!(
                    "the peer accepts the connection, but does not answer within {within:?}"
                ))
            } else {
                CallError::Unreachable(format!("no answer within {within:?}"), Some(LinkFault::Silent))
            })
        })
    }

    /// Opens the TCP connection.
    pub(super) async fn connect(&self, socket: SocketAddr, packets: Packets) -> io::Result<TcpStream> {
        let stream = hedged(self.pace.again_after, || connect(socket, packets)).await?;
        repeat_soon(&stream);
        set_up(&stream, self.pace)?;
        Ok(stream)
    }

    /// Runs TLS and the hello over `stream`, and records the member's version and certificate.
    pub(super) async fn shake_hands(&self, stream: TcpStream, extras: &Extras) -> Result<Called, CallError> {
        let shared = &self.peers.shared;
        let link = &self.link;
        let tls = shared.tls.get().client(&link.name);
        let mut stream = TlsConnector::from(tls).connect(server_name(), stream).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        if let Ok(peer) = principal_of(chain) {
            link.with_state(|state| state.certificate = Some(peer.validity));
        }
        let ours = shared.configuration.get();
        let oldest = version_oldest(&ours);
        let hello =
            Hello { oldest, ..Hello::with_digest(&ours.formation, ours.digest(), self.lane, shared.boot) };
        write_message(&mut stream, &encode_greeting(&hello, extras, sender(&ours))).await?;
        let message = read_message(&mut stream, HELLO_BYTES_MAX).await?;
        let message = message.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
        let answer = HelloReply::decode(&message)?;
        let theirs = Sender::of::<HelloReply>(&message);
        if let Some(theirs) = theirs
            && let Some(why) = exchange(&mut stream, &ours, (&link.name, theirs), &self.peers.inbox).await?
        {
            return Err(CallError::Mismatch(why.to_string()));
        }
        match (answer, theirs) {
            // An earlier release compares the members before the versions.
            (HelloReply::Refused(Refused::IdMap), None) if oldest == VERSION_CHANGES => {
                Err(CallError::Refused(Refused::Version {
                    oldest: VERSION_OLDEST,
                    newest: VERSION_CHANGES - 1,
                }))
            }
            (HelloReply::Refused(why), _) => Err(CallError::Refused(why)),
            (HelloReply::Welcome { version, .. }, _) if !(oldest..=VERSION_NEWEST).contains(&version) => {
                Err(CallError::Refused(Refused::Version { oldest: version, newest: version }))
            }
            (HelloReply::Welcome { .. }, Some(theirs)) if theirs.id != link.member => {
                Err(CallError::Mismatch(format!(
                    "the host there has id {}, not {}: it is a former member with the same name, or has an old formation.toml",
                    theirs.id, link.member
                )))
            }
            (HelloReply::Welcome { version, configuration }, _) => {
                link.welcomed(configuration, Version::new(version, Extras::of::<HelloReply>(&message)));
                Ok(Called { stream, version, introduction: self.introduction, pace: self.pace })
            }
        }
    }
}

fn unknown() -> CallError {
    CallError::Mismatch("the peer is no longer a member".into())
}
