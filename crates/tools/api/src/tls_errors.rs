//! Connection errors in words, for a log, a status or a terminal.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Why connecting, accepting, reading or writing failed: the TLS error if there is one, or else the operating
/// system's.
#[must_use]
pub fn explain(error: &io::Error) -> String {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(error) => explain_tls(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => "the peer closed the connection".to_owned(),
        None => error.to_string(),
    }
}

/// Whether TLS has failed, and not the connection below it.
#[must_use]
pub fn is_tls(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<Error>)
}

/// Like [`explain`], for an error of rustls itself.
#[must_use]
pub fn explain_tls(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::Other(refusal)) => refusal.to_string(),
        Error::AlertReceived(alert) => match refused_because(*alert) {
            Some(why) => format!("the peer rejected our certificate: {why}"),
            None => error.to_string(),
        },
        Error::InvalidMessage(_) => format!("the peer is not using TLS ({error})"),
        Error::PeerIncompatible(_) => format!("the peer does not support TLS 1.3 ({error})"),
        Error::NoCertificatesPresented => "the peer presented no certificate".to_owned(),
        Error::NoApplicationProtocol => {
            "the peer supports neither the member protocol nor HTTP/1.1".to_owned()
        }
        _ => error.to_string(),
    }
}

/// The meaning of an alert from the other side (RFC 8446 §6.2). A member's `CertificateRefusal` chooses
/// the alerts.
const fn refused_because(alert: AlertDescription) -> Option<&'static str> {
    match alert {
        AlertDescription::CertificateExpired => Some("it has expired, or one of the clocks is wrong"),
        AlertDescription::CertificateRevoked => Some("it was revoked"),
        AlertDescription::UnknownCA => Some("it was signed by a different CA"),
        AlertDescription::AccessDenied => {
            Some("it belongs to another formation, or to a member that the peer does not know")
        }
        AlertDescription::CertificateRequired => Some("none was presented"),
        AlertDescription::BadCertificate => Some("it has no usable identity"),
        AlertDescription::CertificateUnknown => Some("see the peer's log for the reason"),
        _ => None,
    }
}
