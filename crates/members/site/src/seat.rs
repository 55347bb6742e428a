//! Connects to the node of a site that runs `sitegated`, with the site's own certificate.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use sitegate_config::{Address, Configuration, MemberName};
use sitegate_host::diagnostic::ConfigError;
use sitegate_member::net::{Resolver, first_success};
use sitegate_member::tls::{Credentials, Role, Service, call, explain};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// The file in a deputy's state directory with the last known addresses of the seat.
pub(crate) const ADDRESSES_FILE: &str = "deputy-addresses.json";
/// How long a node may take to accept a connection: two round trips around the world, and a packet that is
/// lost.
const ACCEPT_WITHIN: Duration = Duration::from_millis(1500);

/// The seat's possible addresses, and the TLS settings for it. No cluster software is involved, so it works
/// while that hangs.
#[derive(Clone, Debug)]
pub struct WayToSeat {
    addresses: Vec<Address>,
    config: Arc<ClientConfig>,
    credentials: Arc<Credentials>,
}

/// Why the site's active node cannot be reached.
#[derive(Debug, thiserror::Error)]
pub enum SeatCallError {
    /// The site's own certificate or key is unusable.
    #[error(transparent)]
    Credentials(#[from] ConfigError),
    /// The site has no address.
    #[error("the site has no address in formation.toml")]
    NoAddress,
    /// The error of each address.
    #[error("{}", describe(.0))]
    Unreachable(Vec<(Address, io::Error)>),
}

fn describe(attempts: &[(Address, io::Error)]) -> String {
    let attempts =
        attempts.iter().map(|(address, error)| format!("the active node at {address}: {}", explain(error)));
    attempts.collect::<Vec<_>>().join("; ")
}

/// The certificates that the seat showed on a connection.
#[derive(Debug)]
pub struct SeatChain(Vec<CertificateDer<'static>>);

impl SeatChain {
    /// The chain of a connection that [`WayToSeat::call`] has opened.
    #[must_use]
    pub fn of(stream: &TlsStream<TcpStream>) -> Self {
        Self(stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec())
    }
}

impl WayToSeat {
    /// The way to the seat from any node of the site.
    ///
    /// # Errors
    /// The certificate cannot be read.
    pub fn of(configuration: &Configuration) -> Result<Self, SeatCallError> {
        let local = &configuration.local;
        Ok(Self::new(&local.name, configuration.me().addresses.clone(), Credentials::load(&local.tls)?))
    }

    pub(crate) fn new(site: &MemberName, addresses: Vec<Address>, credentials: Credentials) -> Self {
        Self {
            addresses,
            config: credentials.client_to(site, Service::Api),
            credentials: Arc::new(credentials),
        }
    }

    /// Whether the certificates that the seat showed on an earlier connection are still trusted.
    #[must_use]
    pub fn trusts(&self, chain: &SeatChain) -> bool {
        self.credentials.check(&chain.0, Role::Server).is_ok()
    }

    /// Calls all nodes at once: only the seat listens, and one without power does not even refuse.
    ///
    /// # Errors
    /// The site has no address, or no node accepts the connection.
    pub async fn call(&self, resolver: &Resolver) -> Result<TlsStream<TcpStream>, SeatCallError> {
        if self.addresses.is_empty() {
            return Err(SeatCallError::NoAddress);
        }
        let one = |address: &Address| {
            let resolver = resolver.clone();
            let address = address.clone();
            let config = Arc::clone(&self.config);
            async move {
                let called = call(&resolver, &address, config, ACCEPT_WITHIN).await;
                called.map_err(|error| (address, error))
            }
        };
        let calls = self.addresses.iter().map(one).collect();
        first_success(Duration::ZERO, calls).await.map_err(SeatCallError::Unreachable)
    }
}
