//! The identity of a request's sender.

use std::fmt;
use std::net::IpAddr;

use axum::http::HeaderMap;
use sitegate_api::SUDO_HEADER;

use crate::tls::Principal;

/// The longest user name from [`SUDO_HEADER`] that is recorded, in bytes.
const CLAIM_BYTES_MAX: usize = 64;

/// The caller on a connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Who {
    /// A process of this host, identified by the kernel.
    Local {
        /// The caller's user ID.
        uid: u32,
    },
    /// A process of this host at the socket for attribute writers. It may do only what `[[attribute-writer]]`
    /// allows its user.
    AttributeWriter {
        /// The caller's user ID.
        uid: u32,
    },
    /// A process on another node of this site, with the site's own certificate. That certificate already lets
    /// it act as the site.
    Node(IpAddr),
    /// A node with the certificate for this site's deputies. It may do nothing but report to the roll.
    Deputy(IpAddr),
    /// A remote caller with a certificate.
    Certificate(Principal),
}

impl Who {
    /// Whether the caller may change anything.
    #[must_use]
    pub const fn may_command(&self) -> bool {
        matches!(self, Self::Local { .. } | Self::Node(_) | Self::Certificate(Principal::Operator(_)))
    }

    /// Whether the caller is another member of the formation.
    #[must_use]
    pub const fn is_member(&self) -> bool {
        matches!(self, Self::Certificate(Principal::Member(_)))
    }

    /// The caller's name for the history, with the unverified sudo user in `headers`.
    #[must_use]
    pub fn recorded(&self, headers: &HeaderMap) -> String {
        let claim = headers.get(SUDO_HEADER).and_then(|value| value.to_str().ok()).map(str::trim);
        let claim = claim.filter(|claim| !claim.is_empty() && claim.len() <= CLAIM_BYTES_MAX);
        match claim {
            Some(claim) if matches!(self, Self::Local { .. } | Self::Node(_)) => {
                format!("{self} (sudo by {claim})")
            }
            _ => self.to_string(),
        }
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local { uid } | Self::AttributeWriter { uid } => match user_name(*uid) {
                Some(name) => f.write_str(&name),
                None => write!(f, "uid {uid}"),
            },
            Self::Node(address) => write!(f, "root at {address}"),
            Self::Deputy(address) => write!(f, "the deputy at {address}"),
            Self::Certificate(principal) => principal.fmt(f),
        }
    }
}

/// The name of a user of this host, from passwd(5). Users of a directory service are shown by number.
fn user_name(uid: u32) -> Option<String> {
    let users = std::fs::read_to_string("/etc/passwd").ok()?;
    let mut fields = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let user = fields.find(|fields| fields.get(2).and_then(|uid| uid.parse().ok()) == Some(uid))?;
    user.first().map(|name| (*name).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_is_recorded_as_one() {
        let root = Who::Local { uid: 0 };
        let mut headers = HeaderMap::new();
        assert_eq!(root.recorded(&headers), "root");
        headers.insert(SUDO_HEADER, "alice".parse().unwrap());
        assert_eq!(root.recorded(&headers), "root (sudo by alice)");
        let operator = Who::Certificate(Principal::Operator("bob".parse().unwrap()));
        assert_eq!(operator.recorded(&headers), "operator bob", "no claims over TLS");
        assert_eq!(Who::Local { uid: 4_294_967_000 }.to_string(), "uid 4294967000");
    }

    #[test]
    fn only_operators_and_locals_command() {
        let of = |uri: &str| Who::Certificate(uri.parse::<crate::tls::Subject>().unwrap().principal);
        assert!(of("sitegate://a/operator/x").may_command());
        assert!(!of("sitegate://a/viewer/x").may_command());
        assert!(!of("sitegate://a/member/x").may_command());
    }
}
