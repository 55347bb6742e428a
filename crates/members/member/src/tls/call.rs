//! Calling a member's port for its API.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use sitegate_api::MEMBER_DNS_NAME;
use sitegate_config::Address;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::net::{Packets, Resolver, connect, hedged};
use sitegate_api::tls_errors::{explain, is_tls};

/// How long an attempt runs alone before the next one starts beside it.
const STAGGER: Duration = Duration::from_millis(300);
/// How long the TLS handshake may take: as long as a member waits for it.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);

/// Connects to `address` with the TLS settings of `config`. Tries every address of a name, and gives each
/// `accept_within` to accept the connection. The name's lookup does not count towards that.
///
/// # Errors
/// An error of TLS as it is, if there was one; otherwise one that lists all causes.
pub async fn call(
    resolver: &Resolver,
    address: &Address,
    config: Arc<ClientConfig>,
    accept_within: Duration,
) -> io::Result<TlsStream<TcpStream>> {
    let called =
        resolver.reach(address, STAGGER, |socket| call_at(socket, Arc::clone(&config), accept_within));
    called.await.map_err(|unreached| {
        let all = io::Error::other(unreached.describe(explain));
        let mut errors = unreached.attempts.into_iter().map(|(_, error)| error);
        errors.find(is_tls).unwrap_or(all)
    })
}

async fn call_at(
    socket: SocketAddr,
    config: Arc<ClientConfig>,
    accept_within: Duration,
) -> io::Result<TlsStream<TcpStream>> {
    let tcp = timeout(accept_within, hedged(STAGGER, || connect(socket, Packets::Small))).await;
    let tcp = tcp.map_err(|_| late(format!("connection timed out after {accept_within:?}")))??;
    tcp.set_nodelay(true)?;
    handshake(tcp, config, accept_within).await
}

/// Runs the client's TLS handshake on `stream`. It gets `within`, and at least as long as a member waits for
/// it.
///
/// # Errors
/// The handshake fails or times out.
pub async fn handshake<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    config: Arc<ClientConfig>,
    within: Duration,
) -> io::Result<TlsStream<S>> {
    let within = HANDSHAKE_WITHIN.max(within);
    let shaken = timeout(within, TlsConnector::from(config).connect(server_name(), stream)).await;
    shaken.map_err(|_| late(format!("connected, but the TLS handshake timed out after {within:?}")))?
}

fn late(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, why)
}

/// The name to pass to rustls' clients. It goes nowhere: certificates are checked by identity, and no SNI is
/// sent.
pub fn server_name() -> ServerName<'static> {
    ServerName::try_from(MEMBER_DNS_NAME).expect("this is a DNS name")
}
