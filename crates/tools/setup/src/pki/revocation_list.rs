//! Revocation lists as sets of entries. Lists of one CA are merged, so that no copy of the directory can undo
//! another's revocation.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use rustls_pki_types::CertificateRevocationListDer;
use rustls_pki_types::pem::PemObject;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

/// The contents of one list.
#[derive(Clone, Debug, Default)]
pub(super) struct RevocationList {
    /// The CA's name and key identifier. Two CAs of a formation can have the same name.
    issuer: [Vec<u8>; 2],
    pub(super) number: u64,
    /// The date of each serial number. An entry for a whole name revokes more with a later date.
    pub(super) entries: BTreeMap<Vec<u8>, SystemTime>,
}

impl RevocationList {
    pub(super) fn of(list: &CertificateRevocationList<'_>) -> Self {
        let key = list.extensions().iter().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(authority) => Some(authority.key_identifier.as_ref()?.0),
            _ => None,
        });
        let entries = list.iter_revoked_certificates().map(|entry| {
            let seconds = u64::try_from(entry.revocation_date.timestamp()).unwrap_or(0);
            (entry.raw_serial().to_vec(), SystemTime::UNIX_EPOCH + Duration::from_secs(seconds))
        });
        Self {
            issuer: [list.issuer().as_raw().to_vec(), key.unwrap_or_default().to_vec()],
            number: list.crl_number().and_then(|number| number.to_u64_digits().first().copied()).unwrap_or(0),
            entries: entries.collect(),
        }
    }

    fn from_pem(pem: &str) -> Option<Self> {
        let der = CertificateRevocationListDer::from_pem_slice(pem.as_bytes()).ok()?;
        CertificateRevocationList::from_der(&der).ok().map(|(_, list)| Self::of(&list))
    }

    /// Adds an entry, or moves its date forward.
    pub(super) fn add(&mut self, serial: Vec<u8>, date: SystemTime) {
        let present = self.entries.entry(serial).or_insert(date);
        *present = date.max(*present);
    }

    /// Whether this list revokes everything that `other` does.
    fn covers(&self, other: &Self) -> bool {
        let has = |(serial, date)| self.entries.get(serial).is_some_and(|own| own >= date);
        self.issuer == other.issuer && other.entries.iter().all(has)
    }
}

/// A host's file of revocation lists with the list `offered` added, and without the lists that this makes
/// redundant. `None` if the file has all of its entries already.
pub(crate) fn with_list(present: &str, offered: &str) -> Option<String> {
    let new = RevocationList::from_pem(offered)?;
    let mut text = String::new();
    for pem in present.split_inclusive("-----END X509 CRL-----") {
        match RevocationList::from_pem(pem) {
            Some(old) if old.covers(&new) => return None,
            Some(old) if !new.covers(&old) => text.extend([pem.trim(), "\n"]),
            _ => {}
        }
    }
    Some(text + offered)
}
