//! A CA derived from booth's shared key, for hosts that come from booth with nothing else.
//!
//! The CA's key is Ed25519. Its seed is HKDF-SHA512 (RFC 5869) of the salt [`SALT`], the file's bytes without
//! trailing white space, and the formation's name. Names, serial number and dates are fixed, so each host
//! derives the same certificate, byte for byte.
//!
//! This is no more secure than booth's key: anyone who has read the file on one host can impersonate any
//! member or operator.

use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{KeyPair, SerialNumber};
use ring::hkdf::{HKDF_SHA512, KeyType, Salt};
use sitegate_config::FormationName;
use sitegate_host::diagnostic::Diagnostic;
use sitegate_host::input::read_at_most;
use sitegate_member::tls::BY_AUTHFILE;

use super::authority::{Authority, Root};
use super::error::PkiError;
use super::files::FILE_BYTES_MAX;

/// The salt of the derivation. Changing it changes every derived CA.
const SALT: &[u8] = b"sitegate: CA by booth's authfile, 1";
/// The shortest key. booth accepts 8 bytes, but any client is shown the certificates, and can try keys on
/// them offline.
const KEY_BYTES_MIN: usize = 16;
/// The start of the year, in seconds since 1970.
const YEAR_2020: Duration = Duration::from_secs(1_577_836_800);
const YEAR_2050: Duration = Duration::from_secs(2_524_608_000);
/// The PKCS#8 prefix of an Ed25519 seed (RFC 8410).
const PKCS8: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

impl Authority {
    /// Derives `pki/ca` from the key in `authfile`. There must be no CA yet.
    pub fn of_authfile(pki: &Path, formation: &FormationName, authfile: &Path) -> Result<Self, PkiError> {
        let wrong = |cause: String| {
            Diagnostic::of_file(authfile, cause)
                .hint("generate a key with `booth-keygen`, and copy the file to all hosts")
        };
        let bytes = read_at_most(authfile, FILE_BYTES_MAX)
            .map_err(|error| wrong(format!("cannot be read: {error}")))?;
        let secret = bytes.trim_ascii_end();
        if secret.len() < KEY_BYTES_MIN {
            let cause = format!(
                "a key of {} bytes can be guessed: the minimum is {KEY_BYTES_MIN} bytes",
                secret.len()
            );
            return Err(wrong(cause).into());
        }
        let key = KeyPair::try_from([&PKCS8[..], &seed(secret, formation)].concat());
        let root = Root {
            key: key.map_err(PkiError::making("key"))?,
            common_name: format!("sitegate CA of {formation} {BY_AUTHFILE}"),
            serial: SerialNumber::from(1),
            not_before: SystemTime::UNIX_EPOCH + YEAR_2020,
            not_after: SystemTime::UNIX_EPOCH + YEAR_2050 - Duration::from_secs(1),
        };
        Self::make(pki, formation, root)
    }
}

/// The seed's length, as the type that HKDF asks for.
struct Seed;

impl KeyType for Seed {
    fn len(&self) -> usize {
        32
    }
}

fn seed(secret: &[u8], formation: &FormationName) -> [u8; 32] {
    let mut seed = [0; 32];
    let key = Salt::new(HKDF_SHA512, SALT).extract(secret);
    let filled =
        key.expand(&[formation.as_str().as_bytes()], Seed).and_then(|seed_of| seed_of.fill(&mut seed));
    filled.expect("32 bytes are fewer than HKDF can give");
    seed
}

#[cfg(test)]
mod tests {
    use super::super::authority::hex;
    use super::*;

    /// The values are fixed, because every version must derive the same CA. They were computed independently
    /// with Python's `hmac`.
    #[test]
    fn everybody_makes_the_same() {
        let formation = "booth".parse().unwrap();
        assert_eq!(
            hex(&seed(b"0123456789abcdef", &formation)),
            "1da416e4d3498709955dd3dd6b9d89b0c4ef1c5b41e2039435b7c45c492d9fae"
        );
        let directory = tempfile::tempdir().unwrap();
        let authfile = directory.path().join("authkey");
        std::fs::write(&authfile, "0123456789abcdef\n").unwrap();
        let make = |name: &str| {
            let pki = directory.path().join(name);
            Authority::of_authfile(&pki, &formation, &authfile).unwrap().certificate().to_vec()
        };
        assert_eq!(make("a"), make("b"));
        std::fs::write(&authfile, "0123456789abcde \n").unwrap();
        assert!(Authority::of_authfile(&directory.path().join("c"), &formation, &authfile).is_err());
    }
}
