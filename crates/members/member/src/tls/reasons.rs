//! Why webpki refuses a certificate or a revocation list, worded so that the owner of a CA knows what to
//! change.

use webpki::Error;

/// The signatures in `webpki::ALL_VERIFICATION_ALGS`.
const ALGORITHMS: &str =
    "use ECDSA P-256 or P-384 with SHA-256 or SHA-384, RSA of 2048 to 8192 bits with SHA-2, or Ed25519";

pub(super) fn in_words(error: &Error) -> String {
    let words = match error {
        Error::UnsupportedSignatureAlgorithmContext(_)
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            return format!("its chain is signed with an unsupported algorithm or key; {ALGORITHMS}");
        }
        Error::UnsupportedCrlSignatureAlgorithmContext(_)
        | Error::UnsupportedCrlSignatureAlgorithmForPublicKeyContext(_) => {
            return format!(
                "its CA's revocation list is signed with an unsupported algorithm or key; {ALGORITHMS}"
            );
        }
        Error::RequiredEkuNotFoundContext(_) | Error::EmptyEkuExtension => {
            "the extended key usage in its chain is too narrow; members need serverAuth and clientAuth, and users need clientAuth"
        }
        Error::NameConstraintViolation | Error::UnsupportedNameType | Error::MalformedNameConstraint => {
            "a name constraint of its CA excludes it; constraints on URIs are not supported, and exclude every sitegate:// identity"
        }
        Error::CaUsedAsEndEntity => "it is the certificate of a CA (basicConstraints has CA:TRUE)",
        Error::EndEntityUsedAsCa => "its issuer is not a CA (basicConstraints lacks CA:TRUE)",
        Error::PathLenConstraintViolated => "its chain has more intermediate CAs than a CA's pathlen allows",
        Error::UnsupportedCertVersion => "its chain has a certificate that is not X.509 version 3",
        Error::UnsupportedCriticalExtension => {
            "an extension that sitegate does not know is marked as critical"
        }
        Error::CertExpired { .. } => "a certificate in its chain has expired",
        Error::CertNotValidYet { .. } => "a certificate in its chain is not valid yet",
        Error::InvalidCrlSignatureForPublicKey => {
            "the revocation list names its CA, but was signed with another key"
        }
        Error::IssuerNotCrlSigner => "its CA has signed a revocation list, but lacks the key usage cRLSign",
        Error::UnsupportedCrlVersion => CRL_VERSION,
        Error::UnsupportedDeltaCrl => "it is a delta CRL; use the complete list",
        Error::UnsupportedIndirectCrl => "it is an indirect CRL; use a list that the issuing CA has signed",
        Error::BadDer | Error::BadDerTime | Error::TrailingData(_) | Error::MalformedExtensions => {
            "its encoding is malformed"
        }
        // Keep only the error's name: the rest is a dump of webpki's structures.
        other => {
            let name: String = other.to_string().chars().take_while(char::is_ascii_alphanumeric).collect();
            return format!("X.509 validation failed with {name}");
        }
    };
    words.to_owned()
}

pub(super) const CRL_VERSION: &str = "it is a CRL of version 1, or has no extensions; OpenSSL writes version 2 if its configuration sets `crlnumber`";
