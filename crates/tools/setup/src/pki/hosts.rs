//! The host names and IP addresses in a member's certificate. They let ordinary TLS clients, such as curl and
//! Prometheus, verify the member. Sitegate ignores them: a member's identity is the URI alone.

use std::collections::BTreeSet;
use std::net::IpAddr;

use rcgen::SanType;
use sitegate_api::MEMBER_DNS_NAME;
use sitegate_config::{Address, Host};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;

use super::error::PkiError;

/// The hosts for which a certificate is valid, besides [`MEMBER_DNS_NAME`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Hosts(BTreeSet<Host>);

impl Hosts {
    /// The hosts of `addresses`. Ports and IPv6 zones have no place in a certificate.
    pub fn of<'a>(addresses: impl IntoIterator<Item = &'a Address>) -> Self {
        Self::collect(addresses.into_iter().map(|address| match &address.host {
            Host::Name(name) => {
                let zoned = name.split_once('%').and_then(|(ip, _)| ip.parse().ok());
                zoned.map_or_else(|| address.host.clone(), Host::Ip)
            }
            Host::Ip(_) => address.host.clone(),
        }))
    }

    pub(super) fn in_certificate(certificate: &X509Certificate<'_>) -> Self {
        let extension = certificate.subject_alternative_name().ok().flatten();
        let names = extension.iter().flat_map(|extension| &extension.value.general_names);
        Self::collect(names.filter_map(|name| match *name {
            GeneralName::DNSName(name) => Some(Host::Name(name.to_ascii_lowercase())),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok().map(Host::Ip)
            }
            _ => None,
        }))
    }

    fn collect(hosts: impl Iterator<Item = Host>) -> Self {
        Self(hosts.filter(|host| !matches!(host, Host::Name(name) if name == MEMBER_DNS_NAME)).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The hosts in this set that `other` lacks.
    pub(super) fn missing_from(&self, other: &Self) -> Self {
        Self(&self.0 - &other.0)
    }

    pub(super) fn texts(&self) -> Vec<String> {
        self.0.iter().map(Host::to_string).collect()
    }

    /// The entries for a member's subjectAltName, [`MEMBER_DNS_NAME`] first.
    pub(super) fn alternative_names(&self) -> Result<Vec<SanType>, PkiError> {
        let dns = |name: &str| name.try_into().map(SanType::DnsName).map_err(PkiError::making("DNS name"));
        let hosts = self.0.iter().map(|host| match host {
            Host::Ip(ip) => Ok(SanType::IpAddress(*ip)),
            Host::Name(name) => dns(name),
        });
        std::iter::once(dns(MEMBER_DNS_NAME)).chain(hosts).collect()
    }
}
