//! Revokes names and certificates, in the CA's revocation list.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{CertificateRevocationListParams, KeyIdMethod, RevokedCertParams, SerialNumber};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};
use sitegate_host::diagnostic::Diagnostic;
use sitegate_member::tls::{Principal, Subject, serial_of_name, validity_of};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use super::authority::{Authority, DAY, backdated_now};
use super::days::CA_DAYS;
use super::error::PkiError;
use super::files::{self, Readers};
use super::pack::{certificate_in, paths, place_of};
use super::revocation_list::RevocationList;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// The entries that revoke one name.
#[derive(Clone, Debug)]
pub(super) struct Revocation {
    pub(super) principal: Principal,
    /// Whether a later certificate of that name stays valid.
    pub(super) spares_current: bool,
    /// The certificates of which there is a copy. Members before 0.3.0 refuse only these.
    pub(super) serials: Vec<Vec<u8>>,
    /// All certificates of the name that became valid at this time or earlier are revoked.
    up_to: SystemTime,
}

/// A certificate that this CA has signed.
#[derive(PartialEq, Eq)]
pub(super) struct Signed {
    pub(super) serial: Vec<u8>,
    pub(super) not_before: SystemTime,
}

impl Authority {
    /// Covers every certificate that `principal` has been issued so far, from any copy of the CA.
    pub(super) fn revocation_of_name(&self, principal: &Principal) -> Revocation {
        let known = self.known(principal);
        Revocation {
            principal: principal.clone(),
            spares_current: false,
            up_to: known.iter().map(|it| it.not_before).fold(backdated_now(), SystemTime::max),
            serials: known.into_iter().map(|it| it.serial).collect(),
        }
    }

    /// Covers the name in a certificate directory or file. A file that a renewal has replaced covers only
    /// itself and earlier certificates.
    pub(super) fn revocation_of(&self, path: &Path) -> Result<Revocation, PkiError> {
        let file = if path.is_dir() { certificate_in(path)? } else { path.to_owned() };
        let (principal, _) = self.names_in(&file)?;
        let given = self.signed(&file)?;
        let mut revocation = self.revocation_of_name(&principal);
        revocation.up_to = revocation.up_to.max(given.not_before);
        let current = self.signed(&self.current_file(&principal)).ok();
        if let Some(current) =
            current.filter(|it| !path.is_dir() && *it != given && it.not_before >= given.not_before)
        {
            revocation.spares_current = true;
            revocation.up_to = given.not_before.min(current.not_before - SECOND);
            let earlier = self.known(&principal).into_iter().filter(|it| it.not_before <= revocation.up_to);
            revocation.serials = earlier.map(|it| it.serial).collect();
        }
        revocation.serials.push(given.serial);
        Ok(revocation)
    }

    /// Adds `revocation` to the list. Returns whether the list had its name and certificates already.
    pub(super) fn revoke(&self, revocation: &Revocation) -> Result<bool, PkiError> {
        let old = self.read_list()?;
        let mut new = old.clone();
        for serial in &revocation.serials {
            new.entries.entry(serial.clone()).or_insert_with(SystemTime::now);
        }
        let name = self.serial_of_name(&revocation.principal);
        let was_listed =
            !revocation.serials.is_empty() && new.entries == old.entries && old.entries.contains_key(&name);
        new.add(name, revocation.up_to);
        self.replace_list(&old, &new).map(|()| was_listed)
    }

    /// Adds the entries of this CA's lists in `pem`, which another copy of the CA may have signed.
    pub(crate) fn add_lists(&self, pem: &str) -> Result<(), PkiError> {
        let old = self.read_list()?;
        let mut new = old.clone();
        for der in CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()).flatten() {
            let Ok(list) = self.own_list(&der) else { continue };
            new.number = new.number.max(list.number);
            list.entries.into_iter().for_each(|(serial, date)| new.add(serial, date));
        }
        self.replace_list(&old, &new)
    }

    /// The earliest start of validity for a new certificate of `principal`: after those that are revoked, and
    /// after the one that it replaces.
    pub(super) fn next_beginning(&self, principal: &Principal) -> Result<SystemTime, PkiError> {
        let revoked = self.read_list()?.entries.remove(&self.serial_of_name(principal));
        let taken = self.known(principal).into_iter().map(|it| it.not_before).chain(revoked);
        Ok(taken.map(|time| time + SECOND).fold(backdated_now(), SystemTime::max))
    }

    pub(super) fn serial_of_name(&self, principal: &Principal) -> Vec<u8> {
        serial_of_name(&Subject { formation: self.formation().clone(), principal: principal.clone() })
    }

    pub(super) fn current_file(&self, principal: &Principal) -> PathBuf {
        let [_, cert, _] = paths(&place_of(self.pki(), principal), principal.name());
        cert
    }

    /// The current and the previous certificate of `principal`, as far as their files are here.
    fn known(&self, principal: &Principal) -> Vec<Signed> {
        let current = self.current_file(principal);
        [current.with_added_extension("old"), current]
            .iter()
            .filter_map(|file| self.signed(file).ok())
            .collect()
    }

    pub(super) fn signed(&self, file: &Path) -> Result<Signed, PkiError> {
        let text = files::read(file, "pass a certificate in PEM form")?;
        let wrong = |cause: &str| {
            Diagnostic::of_file(file, cause)
                .hint("pass a certificate that this CA signed, or select the certificate's CA with --pki")
        };
        let der = CertificateDer::from_pem_slice(text.as_bytes())
            .map_err(|_| wrong("no certificate in PEM form"))?;
        let (_, certificate) =
            X509Certificate::from_der(&der).map_err(|_| wrong("not an X.509 certificate"))?;
        let is_ours = X509Certificate::from_der(self.certificate())
            .is_ok_and(|(_, own)| certificate.verify_signature(Some(own.public_key())).is_ok());
        if !is_ours {
            return Err(wrong("another CA signed this certificate").into());
        }
        let validity = validity_of(&der).map_err(|error| error.of_file(file))?;
        Ok(Signed { serial: certificate.raw_serial().to_vec(), not_before: validity.not_before })
    }

    /// Reads the CA's list. If there is none yet, the result is empty and has number 0.
    pub(super) fn read_list(&self) -> Result<RevocationList, PkiError> {
        const RESTORE: &str = "restore the revocation list from a backup";
        let file = self.revoked_file();
        if !file.exists() {
            return Ok(RevocationList::default());
        }
        let der = CertificateRevocationListDer::from_pem_slice(files::read(&file, RESTORE)?.as_bytes());
        let list = der.map_err(|_| "no revocation list in PEM form").and_then(|der| self.own_list(&der));
        Ok(list.map_err(|cause| Diagnostic::of_file(&file, cause).hint(RESTORE))?)
    }

    fn own_list(&self, der: &[u8]) -> Result<RevocationList, &'static str> {
        let (_, list) = CertificateRevocationList::from_der(der).map_err(|_| "not a revocation list")?;
        let is_ours = X509Certificate::from_der(self.certificate())
            .is_ok_and(|(_, own)| list.verify_signature(own.public_key()).is_ok());
        is_ours.then(|| RevocationList::of(&list)).ok_or("another CA signed this revocation list")
    }

    /// Signs and writes `new` under the next number, unless it has the entries of `old`.
    fn replace_list(&self, old: &RevocationList, new: &RevocationList) -> Result<(), PkiError> {
        if new.entries == old.entries {
            return Ok(());
        }
        let now = SystemTime::now();
        let entries = new.entries.iter().map(|(serial, date)| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial),
            revocation_time: (*date).into(),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: now.into(),
            // Members accept a list of any age, and other programs should too.
            next_update: (now + DAY * CA_DAYS).into(),
            crl_number: SerialNumber::from(new.number + 1),
            issuing_distribution_point: None,
            revoked_certs: entries.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let pem = list.signed_by(&self.issuer).and_then(|list| list.pem());
        files::write(&self.revoked_file(), pem.map_err(PkiError::making("revocation list"))?, Readers::All)
    }
}
