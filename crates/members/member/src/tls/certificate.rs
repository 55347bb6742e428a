//! Reads the identity and the validity from a certificate.

use std::fmt;
use std::time::{Duration, SystemTime};

use ring::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use sitegate_host::diagnostic::Rejected;
use webpki::EndEntityCert;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::time::ASN1Time;

use super::principal::{Subject, is_identity};

/// The longest time before its end for which a certificate counts as expiring: long enough to renew it at
/// leisure.
const EXPIRY_WARNING_MAX: Duration = DAY.saturating_mul(60);
/// A short-lived certificate counts as expiring for this share of its lifetime. Automatic renewal usually
/// happens when a third is left, and so causes no warning.
const EXPIRY_WARNING_SHARE: u32 = 4;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The end of the name of a CA that is derived from booth's authfile.
pub const BY_AUTHFILE: &str = "by booth's authfile";

/// A certificate's period of validity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The first second.
    pub not_before: SystemTime,
    /// The last second.
    pub not_after: SystemTime,
}

/// The state of a certificate's validity, ordered from harmless to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// The certificate is valid, and not due for renewal.
    Valid,
    /// Ends within 60 days, and within a quarter of its lifetime: time to renew it.
    Expiring,
    /// Begins later than now: the clock is wrong, here or where it was issued.
    NotYetValid,
    /// Has ended.
    Expired,
}

impl Validity {
    /// Whole days left at `now`, rounded down; negative once it has ended.
    pub fn days_left(&self, now: SystemTime) -> i64 {
        let days = |length: Duration| i64::try_from(length.as_secs() / DAY.as_secs()).unwrap_or(i64::MAX);
        match self.not_after.duration_since(now) {
            Ok(left) => days(left),
            Err(gone) => -1 - days(gone.duration()),
        }
    }

    /// Whether the certificate is expiring or has expired at `now`.
    pub fn is_due(&self, now: SystemTime) -> bool {
        let lifetime = self.not_after.duration_since(self.not_before).unwrap_or_default();
        let warning = EXPIRY_WARNING_MAX.min(lifetime / EXPIRY_WARNING_SHARE);
        !self.not_after.duration_since(now).is_ok_and(|left| left >= warning)
    }

    /// The state of the validity at `now`.
    pub fn standing(&self, now: SystemTime) -> Standing {
        if now > self.not_after {
            Standing::Expired
        } else if now < self.not_before {
            Standing::NotYetValid
        } else if self.is_due(now) {
            Standing::Expiring
        } else {
            Standing::Valid
        }
    }
}

/// The validity of any certificate in DER.
pub fn validity_of(certificate: &CertificateDer<'_>) -> Result<Validity, Rejected> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|error| Rejected::new(format!("not an X.509 certificate: {error}"), HINT_REISSUE))?;
    let validity = parsed.validity();
    Ok(Validity { not_before: system_time(validity.not_before), not_after: system_time(validity.not_after) })
}

/// The identity in a certificate in DER. The signature is not checked.
pub fn subject_of(certificate: &CertificateDer<'_>) -> Result<Subject, Rejected> {
    let parsed = EndEntityCert::try_from(certificate)
        .map_err(|error| Rejected::new(format!("not an X.509 certificate: {error}"), HINT_REISSUE))?;
    let mut ours = parsed.valid_uri_names().filter(|uri| is_identity(uri));
    match (ours.next(), ours.next()) {
        (Some(uri), None) => uri.parse(),
        (None, _) => Err(Rejected::new(
            "the certificate has no sitegate:// identity in its subjectAltName",
            HINT_REISSUE,
        )),
        (Some(_), Some(_)) => {
            Err(Rejected::new("the certificate has two sitegate:// identities", HINT_REISSUE))
        }
    }
}

/// The serial number under which a revocation list revokes a whole name: every certificate of `subject` whose
/// validity begins at the entry's date or earlier. That covers certificates of which the revoking operator
/// has no copy. Other TLS programs ignore the entry.
pub fn serial_of_name(subject: &Subject) -> Vec<u8> {
    // A serial number is positive, and has at most 20 bytes (RFC 5280 §4.1.2.2).
    let mut serial = digest(&SHA256, subject.to_string().as_bytes()).as_ref()[..20].to_vec();
    serial[0] = serial[0] & 0x7f | 0x40;
    serial
}

const HINT_REISSUE: &str = "issue one with `sitegate pki issue`";

/// The SHA-256 fingerprint of a certificate or revocation list in DER, in lower-case hexadecimal.
pub fn fingerprint_of(der: &[u8]) -> Fingerprint {
    let digest = digest(&SHA256, der);
    Fingerprint(digest.as_ref().try_into().expect("SHA-256 has 32 bytes"))
}

/// One of our certificates, for the status and for expiry warnings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateReport {
    /// The identity URI, or `ca`.
    pub subject: String,
    /// The certificate's period of validity.
    pub validity: Validity,
    /// The certificate's fingerprint.
    pub fingerprint: Fingerprint,
    /// Whether it is the certificate of a CA that anybody with booth's key can derive.
    pub by_authfile: bool,
}

impl CertificateReport {
    pub(super) fn of(subject: String, certificate: &CertificateDer<'_>) -> Result<Self, Rejected> {
        let name = X509Certificate::from_der(certificate).map(|(_, parsed)| parsed.subject().to_string());
        Ok(Self {
            subject,
            validity: validity_of(certificate)?,
            fingerprint: fingerprint_of(certificate),
            by_authfile: name.is_ok_and(|name| name.ends_with(BY_AUTHFILE)),
        })
    }
}

/// SHA-256 over a certificate in DER.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Fingerprint([u8; 32]);

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

fn system_time(time: ASN1Time) -> SystemTime {
    let seconds = Duration::from_secs(time.timestamp().unsigned_abs());
    if time.timestamp() < 0 { SystemTime::UNIX_EPOCH - seconds } else { SystemTime::UNIX_EPOCH + seconds }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_days_both_ways() {
        let at = |day: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(day * 86_400);
        let validity = Validity { not_before: at(100), not_after: at(200) };
        for (day, left, standing) in [
            (99, 101, Standing::NotYetValid),
            (100, 100, Standing::Valid),
            (175, 25, Standing::Valid),
            (176, 24, Standing::Expiring),
            (200, 0, Standing::Expiring),
            (202, -3, Standing::Expired),
        ] {
            assert_eq!(
                (validity.days_left(at(day)), validity.standing(at(day))),
                (left, standing),
                "day {day}"
            );
        }
        assert_eq!(validity.days_left(at(200) + Duration::from_secs(1)), -1);
        let long = Validity { not_before: at(0), not_after: at(1000) };
        assert_eq!([940, 941, 1001].map(|day| long.is_due(at(day))), [false, true, true]);
    }
}
