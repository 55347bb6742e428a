//! The certificates in force, and the check of open connections against them.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use tokio::sync::watch;
use tokio::time::timeout;

use super::member::MemberTls;
use super::trust::{CertificateRefusal, Role};

/// How often the certificate of an open connection is checked for expiry. Each check verifies a signature.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// [`MemberTls`] that a reload may replace.
#[derive(Debug)]
pub struct LiveTls(watch::Sender<Arc<MemberTls>>);

impl LiveTls {
    /// Begins with `tls`.
    pub fn new(tls: MemberTls) -> Self {
        Self(watch::Sender::new(Arc::new(tls)))
    }

    /// The current one: take it again for every connection.
    pub fn get(&self) -> Arc<MemberTls> {
        Arc::clone(&self.0.borrow())
    }

    /// Puts `tls` in force. Open connections keep the certificate that they began with.
    pub fn swap(&self, tls: MemberTls) {
        self.0.send_replace(Arc::new(tls));
    }

    /// Waits until the other side of `connection` is no longer trusted, because its certificate was revoked
    /// or has expired, or its CA was removed. Run it beside whatever uses the connection, and close that when
    /// it returns.
    pub fn until_refused(
        &self,
        connection: &rustls::CommonState,
        role: Role,
    ) -> impl Future<Output = CertificateRefusal> + use<> {
        let chain: Vec<CertificateDer<'static>> = connection.peer_certificates().unwrap_or_default().to_vec();
        let mut current = self.0.subscribe();
        async move {
            loop {
                // First at once: a reload may have overtaken the handshake.
                let tls = Arc::clone(&current.borrow_and_update());
                if let Err(refusal) = tls.credentials.check(&chain, role) {
                    return refusal;
                }
                if let Ok(Err(_ended)) = timeout(CHECK_EVERY, current.changed()).await {
                    std::future::pending::<()>().await;
                }
            }
        }
    }
}
