//! Names and reasons. They appear in file names, environment variables and logs, so they are validated when
//! they are created.

use alloc::string::String;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{BuildHasher, Hash, Hasher};

use rustc_hash::FxBuildHasher;
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The longest name of a resource, in bytes: it becomes part of file names and of environment variables.
pub const NAME_BYTES_MAX: usize = 64;
/// Names up to this length are stored inline.
const SHORT_BYTES_MAX: usize = 16;
/// The longest reason for a fence, in bytes. It must fit into a log line and an environment variable.
pub const REASON_BYTES_MAX: usize = 200;

/// The name of a ticket, and of the resource that it gates: 1 to 64 of `A-Z a-z 0-9 . _ - /`, but not `.` or
/// `..`. A formation's configuration allows one byte less, as booth does, but an armed resource whose name
/// has 64 must still be fenced.
///
/// Names sort as their texts do. Many maps hold ten thousand names, so each name has 16 inline bytes. Only
/// those are hashed, and they usually tell two names apart without following a pointer.
#[derive(Clone, PartialEq, Eq)]
pub struct Name {
    /// A short name, padded with zeros, which no name contains. For a long name, its first 8 bytes and a hash
    /// of the whole.
    number: [u8; SHORT_BYTES_MAX],
    /// A long name, padded with zeros. Its fixed size keeps the pointer thin.
    long: Option<Arc<[u8; NAME_BYTES_MAX]>>,
}

impl Name {
    /// Validates a name.
    ///
    /// # Errors
    /// [`NameError`] if the name is empty, too long, or has a character that is not allowed.
    pub fn new(name: &str) -> Result<Self, NameError> {
        let good = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-' | b'/');
        let fits = (1..=NAME_BYTES_MAX).contains(&name.len()) && !matches!(name, "." | "..");
        if fits && name.bytes().all(good) {
            Ok(Self::of(name.as_bytes()))
        } else {
            Err(NameError::Resource { name: name.chars().take(NAME_BYTES_MAX).collect() })
        }
    }

    fn of(name: &[u8]) -> Self {
        let mut text = [0; NAME_BYTES_MAX];
        let mut number = [0; SHORT_BYTES_MAX];
        text[..name.len()].copy_from_slice(name);
        number.copy_from_slice(&text[..SHORT_BYTES_MAX]);
        if name.len() <= SHORT_BYTES_MAX {
            return Self { number, long: None };
        }
        number[8..].copy_from_slice(&FxBuildHasher.hash_one(name).to_le_bytes());
        Self { number, long: Some(Arc::new(text)) }
    }

    /// The name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(self.as_bytes()).expect("names are ASCII")
    }

    /// The bytes of the name, without padding.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        let padded = self.padded();
        &padded[..padded.partition_point(|byte| *byte != 0)]
    }

    fn padded(&self) -> &[u8] {
        self.long.as_deref().map_or(&self.number, |text| text)
    }

    /// The name as one component of a path. Different names give different components.
    #[must_use]
    pub fn file_name(&self) -> String {
        // No name contains a `%`, so the escape is unambiguous.
        self.as_str().replace('/', "%2f")
    }
}

impl Hash for Name {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.number);
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        if self.long.is_some() || other.long.is_some() {
            return self.padded().cmp(other.padded());
        }
        u128::from_be_bytes(self.number).cmp(&u128::from_be_bytes(other.number))
    }
}

impl PartialOrd for Name {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Name;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Name, E> {
                Name::new(text).map_err(E::custom)
            }
        }
        deserializer.deserialize_str(Text)
    }
}

impl Serialize for Name {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Why a resource is fenced: one line of 1 to 200 bytes without control characters. Programs of the plan find
/// it in `SITEGATE_REASON`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Reason(Arc<str>);

impl Reason {
    /// Validates a reason.
    ///
    /// # Errors
    /// [`NameError`] if the reason is empty, too long, or has a control character.
    pub fn new(reason: &str) -> Result<Self, NameError> {
        if reason.is_empty() || reason.len() > REASON_BYTES_MAX || reason.chars().any(char::is_control) {
            return Err(NameError::Reason);
        }
        Ok(Self(reason.into()))
    }

    /// The deadline passed without being extended.
    #[must_use]
    pub fn deadline() -> Self {
        Self("deadline".into())
    }

    /// The resource was armed or being fenced when the fence daemon or the host went down, and it has no
    /// receipt.
    #[must_use]
    pub fn not_receipted() -> Self {
        Self("not-receipted".into())
    }

    /// The resource was found running while it was not armed, for example because it was started at boot or
    /// by hand.
    #[must_use]
    pub fn stray() -> Self {
        Self("runs-without-ticket".into())
    }

    /// Whether the site gives the ticket up voluntarily or on a command. Its lease is then still being
    /// renewed.
    #[must_use]
    pub fn is_voluntary(&self) -> bool {
        ["release", "unhealthy"].contains(&self.as_str())
    }

    /// The reason as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for Reason {
    type Error = NameError;

    fn try_from(reason: String) -> Result<Self, NameError> {
        Self::new(&reason)
    }
}

impl Serialize for Reason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// An invalid name or reason.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// An invalid name for a ticket or resource.
    #[error("\"{name}\" is not a resource name: use 1 to {NAME_BYTES_MAX} of A-Z a-z 0-9 . _ - /")]
    Resource {
        /// The name as it was given, cut to [`NAME_BYTES_MAX`] characters.
        name: String,
    },
    /// An invalid reason.
    #[error("a reason must be one line of 1 to {REASON_BYTES_MAX} bytes")]
    Reason,
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    #[test]
    fn names_are_one_word_and_one_file() {
        for bad in ["", ".", "..", "a b", "ü", "a%2fb", "a\n", &"x".repeat(65)] {
            assert!(Name::new(bad).is_err(), "{bad:?}");
        }
        for good in ["db", "db-1", "A.b_c", "9", "db/main", "../x", &"x".repeat(64)] {
            let file = Name::new(good).unwrap().file_name();
            assert!(!file.contains('/') && file != "..", "{good:?}: {file:?}");
        }
    }

    #[test]
    fn names_are_in_the_order_of_their_texts() {
        let long = |last: &str| format!("0123456789abcdef{last}");
        let texts = [
            "a",
            "a-",
            "a0",
            "b",
            "B",
            "/",
            &long(""),
            &long("0"),
            &long("1"),
            &long("00"),
            "0123456789abcde",
            "0123456789abcdeg",
            "01234567",
            &"z".repeat(NAME_BYTES_MAX),
        ];
        assert_eq!(size_of::<Name>(), 24, "there are many");
        for (one, other) in texts.iter().flat_map(|one| texts.iter().map(move |other| (*one, *other))) {
            let left = Name::new(one).unwrap();
            let right = Name::new(other).unwrap();
            assert_eq!(left.cmp(&right), one.cmp(other), "{one} and {other}");
            assert_eq!(left == right, one == other, "{one} and {other}");
            assert_eq!(left.as_str(), one);
        }
    }

    #[test]
    fn a_long_name_is_its_text() {
        let [one, other] =
            ["customers/postgres-1", "customers/postgres-2"].map(|name| Name::new(name).unwrap());
        assert_ne!(one.number, other.number);
        assert_eq!(Name::new(one.as_str()).unwrap(), one);
        assert_ne!(Name { number: one.number, ..other }, one, "the same hash is not enough");
    }

    #[test]
    fn a_reason_is_one_line() {
        assert!(Reason::new("revoked by ann").is_ok());
        for bad in ["", "a\nb", &"x".repeat(201)] {
            assert!(Reason::new(bad).is_err(), "{bad:?}");
        }
    }
}
