//! The service that a connection is for.

use super::principal::Principal;
use super::trust::CertificateRefusal;

/// The service that a connection is for, agreed by ALPN (RFC 7301).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// Frames between members.
    Peer,
    /// HTTP/1.1 with JSON.
    Api,
}

impl Service {
    pub(super) const ALL: [Self; 2] = [Self::Peer, Self::Api];

    /// The protocol id in ALPN.
    pub const fn alpn(self) -> &'static [u8] {
        match self {
            Self::Peer => b"sitegate-peer/1",
            Self::Api => b"http/1.1",
        }
    }

    /// The service of an accepted connection. A client that offers no ALPN gets the API, and only members get
    /// [`Service::Peer`].
    pub fn of(alpn: Option<&[u8]>, client: &Principal) -> Result<Self, CertificateRefusal> {
        match alpn {
            Some(id) if id == Self::Peer.alpn() => match client {
                Principal::Member(_) => Ok(Self::Peer),
                Principal::Operator(_) | Principal::Viewer(_) | Principal::Deputy(_) => {
                    Err(CertificateRefusal::NotForPeers(client.clone()))
                }
            },
            _ => Ok(Self::Api),
        }
    }
}
