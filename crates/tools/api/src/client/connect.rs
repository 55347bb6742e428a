//! How a client reaches its member.

use std::fmt::Debug;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::error::BoxError;
use crate::http::MEMBER_DNS_NAME;

/// How long the lookup of a name, the TCP connection and the TLS handshake may take together.
const CONNECT_WITHIN: Duration = Duration::from_secs(10);

/// Opens connections to one member. Implement it to try several addresses, or to use another resolver.
pub trait Connect: Debug + Send + Sync + 'static {
    /// Opens a connection, within a time limit of its own. The error becomes the source of
    /// [`Error::Connect`](crate::Error::Connect).
    fn connect(&self) -> Connecting<'_>;

    /// Where the member is, for messages.
    fn name(&self) -> String;
}

/// A connection that is being opened.
pub type Connecting<'c> = Pin<Box<dyn Future<Output = Result<Box<dyn Connection>, BoxError>> + Send + 'c>>;

/// A stream that HTTP can run over.
pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Connection for T {}

#[derive(Debug)]
pub(super) struct Unix(pub(super) PathBuf);

impl Connect for Unix {
    fn connect(&self) -> Connecting<'_> {
        Box::pin(async { Ok(Box::new(UnixStream::connect(&self.0).await?) as Box<dyn Connection>) })
    }

    fn name(&self) -> String {
        self.0.display().to_string()
    }
}

#[derive(Debug)]
pub(super) struct Tls {
    pub(super) address: String,
    pub(super) config: Arc<ClientConfig>,
}

impl Tls {
    async fn open(&self) -> io::Result<Box<dyn Connection>> {
        let tcp = TcpStream::connect(self.address.as_str()).await?;
        tcp.set_nodelay(true)?;
        let name = ServerName::try_from(MEMBER_DNS_NAME).expect("this is a DNS name");
        Ok(Box::new(TlsConnector::from(Arc::clone(&self.config)).connect(name, tcp).await?))
    }
}

impl Connect for Tls {
    fn connect(&self) -> Connecting<'_> {
        Box::pin(async { Ok(timeout(CONNECT_WITHIN, self.open()).await.map_err(io::Error::from)??) })
    }

    fn name(&self) -> String {
        self.address.clone()
    }
}
