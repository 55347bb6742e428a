//! Verifies certificates: the chain to our CA, the formation, the validity and revocations.

use std::time::{Duration, SystemTime};

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use sitegate_config::FormationName;
use webpki::{CertRevocationList, EndEntityCert, KeyUsage, RevocationOptionsBuilder, UnknownStatusPolicy};

use super::certificate::{Standing, Validity, serial_of_name, subject_of, validity_of};
use super::principal::{Principal, Subject};
use super::reasons::in_words;

/// The rules against which other parties' certificates are checked.
#[derive(Debug)]
pub(super) struct Trust {
    /// The trusted CAs: one, or two while a CA is being replaced.
    pub(super) anchors: Vec<TrustAnchor<'static>>,
    /// The revocation lists of the anchors and our own intermediate CAs. Several lists of one CA add up.
    /// Their signatures are verified with each chain.
    pub(super) revoked: Vec<CertRevocationList<'static>>,
    /// The only formation to which peers may belong.
    pub(super) formation: FormationName,
    /// Whether a member or deputy whose certificate has expired is refused too.
    pub(super) strict_expiry: bool,
}

/// The other side's role in TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The other side has connected to us.
    Client,
    /// We have connected to the other side.
    Server,
}

/// A party whose certificate was verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The party's identity.
    pub principal: Principal,
    /// The validity of the peer's certificate. A member's may have expired, which callers must report.
    pub validity: Validity,
}

impl Peer {
    /// The state of the peer's certificate at `now`.
    pub fn standing(&self, now: SystemTime) -> Standing {
        self.validity.standing(now)
    }
}

/// Why a certificate was refused. The fault is usually on the side that sent it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CertificateRefusal {
    /// The certificate cannot be parsed, or has no usable identity.
    #[error("its certificate is unusable: {0}")]
    Unusable(String),
    /// Another CA has signed the certificate.
    #[error("its certificate was not signed by the CA of formation {0}")]
    OtherCa(FormationName),
    /// The certificate is for another formation, although our CA signed it.
    #[error("its certificate is for {0}, but this is formation {1}")]
    OtherFormation(Subject, FormationName),
    /// A person's certificate where a member's was expected.
    #[error("expected a member, but the peer is {0}")]
    NotAMember(Principal),
    /// Another party has answered than the one that we meant to reach.
    #[error("expected {expected}, but the peer is {found}")]
    SomebodyElse {
        /// The principal that has answered.
        found: Principal,
        /// The principal that this member has called.
        expected: Principal,
    },
    /// The certificate has expired, and its kind is not excused from that.
    #[error("the certificate of {0} expired {days} days ago; renew it with `sitegate pki renew`", days = .1)]
    Expired(Principal, i64),
    /// The certificate is not valid yet, and its kind is not excused from that.
    #[error("the certificate of {0} is not valid yet; check the clocks")]
    NotYetValid(Principal),
    /// The certificate is revoked.
    #[error("the certificate of {0} was revoked")]
    Revoked(Principal),
    /// A party that is no member has asked for the peer protocol.
    #[error("{0} is not a member and cannot use the member protocol")]
    NotForPeers(Principal),
}

impl CertificateRefusal {
    /// The closest TLS error, so that the other side learns the reason too.
    pub(super) fn for_the_other_side(&self) -> CertificateError {
        match self {
            Self::Unusable(_) => CertificateError::BadEncoding,
            Self::OtherCa(_) => CertificateError::UnknownIssuer,
            Self::Expired(..) | Self::NotYetValid(_) => CertificateError::Expired,
            Self::Revoked(_) => CertificateError::Revoked,
            Self::OtherFormation(..)
            | Self::NotAMember(_)
            | Self::SomebodyElse { .. }
            | Self::NotForPeers(_) => CertificateError::ApplicationVerificationFailure,
        }
    }
}

impl Trust {
    /// Verifies a certificate that another party has presented.
    ///
    /// A member or deputy whose certificate has expired is still accepted unless `strict_expiry`: neither a
    /// forgotten renewal nor a wall clock with a dead battery may take a site down. Its chain is then checked
    /// as of the nearest moment at which the certificate was valid.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<Peer, CertificateRefusal> {
        let unusable = |rejected: sitegate_host::diagnostic::Rejected| {
            CertificateRefusal::Unusable(rejected.cause().to_owned())
        };
        let validity = validity_of(certificate).map_err(unusable)?;
        let subject = subject_of(certificate);
        let lenient = !self.strict_expiry && matches!(&subject, Ok(subject) if is_daemon(subject));
        let moment = if lenient { nearest_moment(&validity, now) } else { now };
        match self.check_chain(certificate, intermediates, usage, moment) {
            Ok(()) => {}
            Err(webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey) => {
                return Err(CertificateRefusal::OtherCa(self.formation.clone()));
            }
            Err(error) => return Err(self.refusal(error, subject.as_ref().ok(), &validity, now)),
        }
        let subject = subject.map_err(unusable)?;
        if subject.formation != self.formation {
            return Err(CertificateRefusal::OtherFormation(subject, self.formation.clone()));
        }
        if self.revokes_name(certificate, &subject, &validity) {
            return Err(CertificateRefusal::Revoked(subject.principal));
        }
        Ok(Peer { principal: subject.principal, validity })
    }

    /// Whether a list of the certificate's CA has an entry for the whole name; see [`serial_of_name`].
    fn revokes_name(&self, certificate: &CertificateDer<'_>, subject: &Subject, validity: &Validity) -> bool {
        let Ok(certificate) = EndEntityCert::try_from(certificate) else { return true };
        let serial = serial_of_name(subject);
        let lists = self.revoked.iter().filter(|list| list.issuer() == certificate.issuer());
        let mut entries = lists.filter_map(|list| list.find_serial(&serial).ok().flatten());
        entries.any(|entry| unix_time(validity.not_before) <= entry.revocation_date)
    }

    fn check_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        moment: UnixTime,
    ) -> Result<(), webpki::Error> {
        let certificate = EndEntityCert::try_from(certificate)?;
        let verify = |lists: &[&CertRevocationList<'_>]| {
            // While a CA is replaced, only one of the two may have a list. A list does not go out of date: an
            // old one is better than none.
            let revocation = RevocationOptionsBuilder::new(lists)
                .ok()
                .map(|options| options.with_status_policy(UnknownStatusPolicy::Allow).build());
            let algorithms = webpki::ALL_VERIFICATION_ALGS;
            certificate
                .verify_for_usage(algorithms, &self.anchors, intermediates, moment, usage, revocation, None)
                .map(drop)
        };
        if self.revoked.is_empty() {
            return verify(&[]);
        }
        // One at a time, because webpki consults only the first list of each CA.
        self.revoked.iter().try_for_each(|list| verify(&[list]))
    }

    fn refusal(
        &self,
        error: webpki::Error,
        subject: Option<&Subject>,
        validity: &Validity,
        now: UnixTime,
    ) -> CertificateRefusal {
        match (error, subject) {
            // With valid dates of its own, the error concerns an intermediate CA.
            (webpki::Error::CertExpired { .. }, Some(subject)) if system_time(now) > validity.not_after => {
                let days = -validity.days_left(system_time(now));
                CertificateRefusal::Expired(subject.principal.clone(), days)
            }
            (webpki::Error::CertNotValidYet { .. }, Some(subject))
                if system_time(now) < validity.not_before =>
            {
                CertificateRefusal::NotYetValid(subject.principal.clone())
            }
            (webpki::Error::CertRevoked, Some(subject)) => {
                CertificateRefusal::Revoked(subject.principal.clone())
            }
            (error, _) => CertificateRefusal::Unusable(in_words(&error)),
        }
    }
}

fn is_daemon(subject: &Subject) -> bool {
    matches!(subject.principal, Principal::Member(_) | Principal::Deputy(_))
}

fn nearest_moment(validity: &Validity, now: UnixTime) -> UnixTime {
    unix_time(system_time(now).clamp(validity.not_before, validity.not_after.max(validity.not_before)))
}

pub(super) fn system_time(time: UnixTime) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(time.as_secs())
}

fn unix_time(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}
