//! Reads certificates and keys from PEM files. Errors name the file and give advice.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, TrustAnchor};
use sitegate_host::diagnostic::{ConfigError, Diagnostic};
use webpki::{CertRevocationList, OwnedCertRevocationList, anchor_from_trusted_cert};
use x509_parser::prelude::{CertificateRevocationList, FromDer};

use super::certificate::{Fingerprint, fingerprint_of};
use super::reasons::{CRL_VERSION, in_words};

/// The largest PEM file that is read, in bytes: a list of some ten thousand revoked certificates fits.
const PEM_BYTES_MAX: u64 = 1024 * 1024;

/// Bits of a key file's mode that let anybody but the owner and group in, or the group write.
const KEY_MODE_FORBIDDEN: u32 = 0o027;

/// All certificates of a file, at least one.
pub(super) fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let text = read(file, None)?;
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    match certificates {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err(not_pem(file, "certificate", &pem::Error::NoItemsFound)),
        Err(error) => Err(not_pem(file, "certificate", &error)),
    }
}

/// The private key in a file that only its owner and group can read.
pub(super) fn read_key(file: &Path) -> Result<PrivateKeyDer<'static>, ConfigError> {
    let text = read(file, Some(KEY_MODE_FORBIDDEN))?;
    // PKCS #8 has the word in its label, and OpenSSL's older format in a header.
    if ["BEGIN ENCRYPTED", "Proc-Type: 4,ENCRYPTED"]
        .iter()
        .any(|mark| String::from_utf8_lossy(&text).contains(mark))
    {
        let hint = format!(
            "decrypt it with `openssl pkey -in {} -out NEW_FILE`, and protect the new file with `chmod 0600`",
            file.display()
        );
        let cause = "the private key is encrypted, and sitegate cannot ask for a passphrase";
        return Err(Diagnostic::of_file(file, cause).hint(hint).into());
    }
    PrivateKeyDer::from_pem_slice(&text).map_err(|error| not_pem(file, "private key", &error))
}

/// The revocation lists in a file. Each must come from a CA in `anchors` or `intermediates`.
pub(super) fn read_revoked(
    file: &Path,
    anchors: &[TrustAnchor<'_>],
    intermediates: &[CertificateDer<'_>],
) -> Result<Vec<(CertRevocationList<'static>, Fingerprint)>, ConfigError> {
    let text = read(file, None)?;
    // Only the names of intermediate CAs are used. They do not become trust anchors.
    let intermediates: Vec<_> =
        intermediates.iter().filter_map(|der| anchor_from_trusted_cert(der).ok()).collect();
    let wrong = |cause: String| ConfigError::from(Diagnostic::of_file(file, cause).hint(HINT_CRL));
    let mut lists: Vec<(CertRevocationList<'static>, Fingerprint)> = Vec::new();
    for der in CertificateRevocationListDer::pem_slice_iter(&text) {
        let der = der.map_err(|error| not_pem(file, "revocation list", &error))?;
        let parsed = CertificateRevocationList::from_der(&der).ok().map(|(_, parsed)| parsed);
        let list = OwnedCertRevocationList::from_der(&der).map_err(|error| {
            let is_bare = parsed.as_ref().is_some_and(|parsed| parsed.extensions().is_empty());
            let why = if is_bare { CRL_VERSION.to_owned() } else { in_words(&error) };
            wrong(format!("not a usable revocation list: {why}"))
        })?;
        let list = CertRevocationList::from(list);
        if !anchors.iter().chain(&intermediates).any(|known| &*known.subject == list.issuer()) {
            let issuer = parsed.map(|parsed| parsed.issuer().to_string()).unwrap_or_default();
            let cause = format!(
                "the revocation list is from an unknown CA: {issuer:?} is in neither `ca` nor `cert`"
            );
            let hint = format!(
                "if that is an intermediate of your CA, append its certificate to `ca`; otherwise {HINT_CRL}"
            );
            return Err(Diagnostic::of_file(file, cause).hint(hint).into());
        }
        lists.push((list, fingerprint_of(&der)));
    }
    if lists.is_empty() {
        return Err(not_pem(file, "revocation list", &pem::Error::NoItemsFound));
    }
    Ok(lists)
}

const HINT_CRL: &str = "copy the crl.pem that `sitegate pki revoke` wrote, or remove `crl` from [tls]";

/// The CA: its certificate, or two while one is being replaced by the next.
pub(super) struct Authority {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) anchors: Vec<TrustAnchor<'static>>,
}

/// Reads the trusted CAs.
pub(super) fn read_authority(file: &Path) -> Result<Authority, ConfigError> {
    let certificates = read_certificates(file)?;
    let anchors: Result<Vec<_>, _> = certificates.iter().map(anchor_from_trusted_cert).collect();
    let anchors = anchors.map_err(|error| {
        Diagnostic::of_file(file, format!("not a CA certificate: {}", in_words(&error)))
            .hint("copy the ca.pem that `sitegate pki init` wrote")
    })?;
    let anchors = anchors.iter().map(TrustAnchor::to_owned).collect();
    Ok(Authority { certificates, anchors })
}

fn read(file: &Path, forbidden_mode: Option<u32>) -> Result<Vec<u8>, ConfigError> {
    let mut bytes = Vec::new();
    let open = File::open(file).and_then(|open| {
        let mode = open.metadata()?.mode() & 0o777;
        open.take(PEM_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        Ok(mode)
    });
    let mode = open.map_err(|error| {
        Diagnostic::of_file(file, format!("cannot be read: {error}"))
            .hint("check the path in [tls], and that the user who runs this program can read the file")
    })?;
    if let Some(forbidden) = forbidden_mode.filter(|forbidden| mode & forbidden != 0) {
        let cause = format!("the private key has mode {mode:04o}: other users can access it");
        let hint = format!(
            "run `chmod {:04o} {}`; if the key may have leaked, renew the certificate",
            mode & !forbidden,
            file.display()
        );
        return Err(Diagnostic::of_file(file, cause).hint(hint).into());
    }
    if bytes.len() as u64 > PEM_BYTES_MAX {
        let cause = format!("larger than {} MiB", PEM_BYTES_MAX / 1024 / 1024);
        return Err(Diagnostic::of_file(file, cause).hint("check that this is the right file").into());
    }
    // A SEQUENCE with a length in long form, which is not text.
    if matches!(bytes[..], [0x30, 0x81..=0x83, ..]) {
        let hint =
            "convert it to PEM with `openssl x509`, `openssl crl` or `openssl pkey`, and `-inform DER`";
        return Err(Diagnostic::of_file(file, "the file is in DER or PKCS #12 format, not PEM")
            .hint(hint)
            .into());
    }
    Ok(bytes)
}

fn not_pem(file: &Path, what: &str, error: &pem::Error) -> ConfigError {
    let cause = match error {
        pem::Error::NoItemsFound => format!("the file contains no PEM {what}"),
        error => format!("invalid PEM {what}: {error}"),
    };
    Diagnostic::of_file(file, cause).hint("check that the paths in [tls] are not mixed up").into()
}
