//! The members' port, for peers and for remote API clients.
//!
//! A client must first authenticate within a time limit, and the number of unauthenticated connections is
//! bounded. Until then it costs a little memory and gets no answer.

use std::fmt::Display;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Router;
use rustix::net::sockopt::{set_ip_freebind, set_ipv6_v6only};
use rustls::ServerConfig;
use rustls::server::Acceptor;
use sitegate_config::Listen;
use sitegate_host::diagnostic::Rejected;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{LazyConfigAcceptor, StartHandshake};
use tracing::warn;

use crate::api::{ApiThread, Connections, Who};
use crate::peers::repeats::Repeats;
use crate::peers::{Peers, repeat_soon, serve};
use crate::state::shared::Shared;
use crate::tls::{
    CertificateRefusal, Peer, Principal, Role, Service, Standing, explain, principal_of, with_refusal,
};

mod handshakes;

use handshakes::{Handshakes, Pass};

/// How long each half of a handshake may take, unless `rtt-max` asks for more.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
/// The pause after a failed accept, for instance when the descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Connections that the kernel holds until they are accepted.
const BACKLOG: u32 = 128;

/// The server of the members' port.
#[derive(Debug)]
pub struct Port {
    shared: Arc<Shared>,
    peers: Arc<Peers>,
    router: Router,
    thread: ApiThread,
    handshakes: Handshakes,
    api: Connections,
}

/// The port cannot be bound. Usually the configuration is wrong, or another process has the port.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}")]
pub struct ListenError {
    address: SocketAddr,
    source: io::Error,
}

/// Why a client did not get through the TLS handshake. The text is for the log: the client gets nothing but
/// TLS's own alerts.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection failed, or the client does not speak TLS 1.3.
    #[error("{}", explain(.0))]
    Connection(io::Error),
    /// The client's certificate is not trusted, or not for the service that the client asks for.
    #[error(transparent)]
    Refused(#[from] CertificateRefusal),
    /// The client's certificate names no principal.
    #[error("{}", .0.cause())]
    NoPrincipal(Rejected),
    /// The client took too long.
    #[error("the TLS handshake timed out")]
    TimedOut,
}

/// Binds the configured addresses.
///
/// # Errors
/// The first address that cannot be bound. An address that this host lacks is no error while it has another:
/// it is served once it comes up.
pub fn listen(on: &Listen) -> Result<Vec<TcpListener>, ListenError> {
    let missing = on.missing();
    let bind =
        |address| bind(address, missing.contains(&address)).map_err(|source| ListenError { address, source });
    match on {
        Listen::On(addresses) => addresses.iter().map(|address| bind(*address)).collect(),
        Listen::Everywhere(port) => {
            let both = bind(SocketAddr::from((Ipv6Addr::UNSPECIFIED, *port)));
            // A host without IPv6 has IPv4 at least.
            Ok(vec![both.or_else(|_| bind(SocketAddr::from(([0, 0, 0, 0], *port))))?])
        }
    }
}

fn bind(address: SocketAddr, is_missing: bool) -> io::Result<TcpListener> {
    let socket = if address.is_ipv6() { TcpSocket::new_v6()? } else { TcpSocket::new_v4()? };
    // Lets a restarted daemon bind its port while connections of the last one are still in `TIME_WAIT`.
    socket.set_reuseaddr(true)?;
    if address.is_ipv6() {
        set_ipv6_v6only(&socket, !address.ip().is_unspecified())?;
    }
    if is_missing {
        // `IP_FREEBIND` applies to IPv6 sockets too.
        set_ip_freebind(&socket, true)?;
    }
    repeat_soon(&socket);
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

impl Port {
    /// A server that passes members to `peers`, and API clients to `router` on `thread`.
    #[must_use]
    pub fn new(shared: Arc<Shared>, peers: Arc<Peers>, router: Router, thread: ApiThread) -> Self {
        Self { shared, peers, router, thread, handshakes: Handshakes::default(), api: Connections::remote() }
    }

    /// Serves `listener` for ever.
    pub async fn serve(self: Arc<Self>, listener: TcpListener) {
        let mut repeats = Repeats::default();
        loop {
            match listener.accept().await {
                Ok((stream, address)) => self.admit(stream, address),
                Err(error) => {
                    if let Some(tally) = repeats.failed(&error.to_string(), std::time::Instant::now()) {
                        warn!(%error, failures = tally.failures, "cannot accept a connection");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn handshake_within(&self) -> Duration {
        super::tcp::for_slow_links(HANDSHAKE_WITHIN, &self.shared.configuration.get().formation)
    }

    fn admit(self: &Arc<Self>, stream: TcpStream, address: SocketAddr) {
        let Some(pass) = self.handshakes.admit(address.ip()) else {
            self.shared.metrics.turned_away.add(1);
            self.shared
                .complaints
                .about(address.ip(), || "rejected a connection: too many unauthenticated connections".into());
            return;
        };
        let port = Arc::clone(self);
        tokio::spawn(async move {
            match timeout(port.handshake_within(), greet(stream)).await {
                Ok(Ok(greeted)) if wants_peer(&greeted) => port.shake(greeted, address, pass).await,
                // An API client costs the loop's thread nothing beyond this point.
                Ok(Ok(greeted)) => port.hand_over(greeted, address, pass),
                Ok(Err(why)) => port.turn_away(address, &why),
                Err(_elapsed) => port.turn_away(address, &HandshakeError::TimedOut),
            }
        });
    }

    /// Passes a connection to the API's thread.
    fn hand_over(self: Arc<Self>, greeted: StartHandshake<TcpStream>, address: SocketAddr, pass: Pass) {
        let StartHandshake { accepted, io, .. } = greeted;
        let thread = self.thread.clone();
        let moved = io.into_std();
        thread.spawn(async move {
            match moved.and_then(TcpStream::from_std) {
                Ok(stream) => self.shake(StartHandshake::from_parts(accepted, stream), address, pass).await,
                Err(error) => warn!(%error, "cannot pass a connection to the API thread"),
            }
        });
    }

    async fn shake(&self, greeted: StartHandshake<TcpStream>, address: SocketAddr, pass: Pass) {
        let tls = Arc::clone(&self.shared.tls.get().server);
        let shaken = timeout(self.handshake_within(), shake_hands(tls, greeted)).await;
        drop(pass);
        match shaken {
            Ok(Ok((stream, peer, service))) => tokio::select! {
                biased;
                refusal = self.shared.tls.until_refused(stream.get_ref().1, Role::Client) => {
                    warn!(address = %address.ip(), "closed a connection: {refusal}");
                }
                () = self.serve_known(stream, address, peer, service) => {}
            },
            Ok(Err(why)) => self.turn_away(address, &why),
            Err(_elapsed) => self.turn_away(address, &HandshakeError::TimedOut),
        }
    }

    fn turn_away(&self, address: SocketAddr, why: &impl Display) {
        self.shared.metrics.turned_away.add(1);
        self.shared.complaints.about(address.ip(), || format!("rejected a connection: {why}"));
    }

    async fn serve_known(
        &self,
        stream: TlsStream<TcpStream>,
        address: SocketAddr,
        peer: Peer,
        service: Service,
    ) {
        match service {
            Service::Peer => serve(&self.peers, stream, address, &peer).await,
            Service::Api if self.is_outsider(&peer.principal) => {
                self.turn_away(address, &format!("{} does not belong to the formation", peer.principal));
            }
            Service::Api => {
                let principal = peer.principal.clone();
                tokio::select! {
                    () = self.serve_api(stream, address, peer) => {}
                    () = self.until_outsider(&principal) => {
                        warn!(address = %address.ip(), "closed a connection: {principal} was removed from the formation");
                    }
                }
            }
        }
    }

    /// Returns once `principal` no longer belongs to the formation.
    async fn until_outsider(&self, principal: &Principal) {
        let mut followed = self.shared.following.subscribe();
        while !self.is_outsider(principal) {
            // `self` holds the sender.
            let _ = followed.changed().await;
        }
    }

    /// Whether `principal` has the certificate of a member that the formation does not have. The other nodes
    /// of a retired site still have to learn what to fence.
    fn is_outsider(&self, principal: &Principal) -> bool {
        let ours = self.shared.configuration.get();
        matches!(principal, Principal::Member(name) if *name != ours.local.name && ours.formation.member(name).is_none())
    }

    async fn serve_api(&self, stream: TlsStream<TcpStream>, address: SocketAddr, peer: Peer) {
        // Deputies have a certificate under their site's name, and so have the viewers on the hosts of a
        // Patroni cluster.
        let is_node = matches!(peer.principal, Principal::Deputy(_) | Principal::Viewer(_))
            && peer.principal.name() == self.shared.configuration.get().local.name.as_str();
        let _open = is_node.then(|| {
            self.shared.node_certificates.record(
                &peer,
                address.ip().to_canonical(),
                std::time::Instant::now(),
            )
        });
        let valid_for = peer.validity.not_after.duration_since(SystemTime::now()).unwrap_or_default();
        let principal = peer.principal.clone();
        let who = self.who(peer, address);
        // An expired member certificate is still accepted, but no longer has the rights of the site's own
        // hosts.
        let within = if matches!(who, Who::Node(_)) { valid_for } else { Duration::MAX };
        if let Ok(Err(_too_many)) = timeout(within, self.api.serve(stream, self.router.clone(), who)).await {
            self.turn_away(address, &format!("{principal} has too many connections"));
        }
    }

    /// The caller behind a certificate. Only a site of several nodes has other hosts that act for it.
    fn who(&self, peer: Peer, address: SocketAddr) -> Who {
        let own = &self.shared.configuration.get().local.name;
        let is_valid = peer.standing(SystemTime::now()) != Standing::Expired;
        match peer.principal {
            Principal::Member(name) if name == *own && is_valid && !self.shared.site().nodes.is_empty() => {
                Who::Node(address.ip().to_canonical())
            }
            Principal::Deputy(name) if name == *own => Who::Deputy(address.ip().to_canonical()),
            other => Who::Certificate(other),
        }
    }
}

/// Reads the client's TLS hello.
///
/// # Errors
/// [`HandshakeError::Connection`].
pub async fn greet<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
) -> Result<StartHandshake<S>, HandshakeError> {
    LazyConfigAcceptor::new(Acceptor::default(), stream).await.map_err(HandshakeError::Connection)
}

/// Whether the client asks for the peer protocol. Its certificate is checked later.
fn wants_peer<S>(greeted: &StartHandshake<S>) -> bool
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let hello = greeted.client_hello();
    hello.alpn().is_some_and(|mut offered| offered.any(|id| id == Service::Peer.alpn()))
}

/// Completes the handshake, and returns the client's identity and the service that it asks for.
///
/// # Errors
/// [`HandshakeError`].
pub async fn shake_hands<S: AsyncRead + AsyncWrite + Unpin>(
    tls: Arc<ServerConfig>,
    greeted: StartHandshake<S>,
) -> Result<(TlsStream<S>, Peer, Service), HandshakeError> {
    let (accepted, refusal) = with_refusal(greeted.into_stream(tls)).await;
    let stream = accepted
        .map_err(|error| refusal.map_or(HandshakeError::Connection(error), HandshakeError::Refused))?;
    let session = stream.get_ref().1;
    let chain = session.peer_certificates().unwrap_or_default();
    let peer = principal_of(chain).map_err(HandshakeError::NoPrincipal)?;
    let service = Service::of(session.alpn_protocol(), &peer.principal)?;
    Ok((stream, peer, service))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_that_the_host_lacks_is_an_error_only_if_it_has_no_other() {
        let [missing, present] = ["203.0.113.77:0", "127.0.0.1:0"].map(|address| address.parse().unwrap());
        let both = Listen::On(vec![missing, present]);
        assert_eq!((listen(&both).unwrap().len(), both.missing()), (2, vec![missing]));
        assert!(listen(&Listen::On(vec![missing])).is_err());
    }
}
