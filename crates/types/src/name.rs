//! Names that stand in file names, environment variables and logs, and so are checked once, on the way in.

use alloc::string::String;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};

use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The longest name of a resource, in bytes: it becomes part of file names and of environment variables.
pub const NAME_BYTES_MAX: usize = 64;
/// Names up to this length are stored inline.
const SHORT_BYTES_MAX: usize = 16;
/// The longest reason of a fence order, in bytes: one log line, one environment variable.
pub const REASON_BYTES_MAX: usize = 200;

/// The name of a ticket, and of the resource that it gates: 1 to 64 of `A-Z a-z 0-9 . _ - /`, but not `.` or `..`. Configurations
/// of formations take one byte less, as booth does; an armed resource whose name has 64 must still be fenced.
///
/// In the order of their texts. Ten thousand of them stand in many maps: mostly one number tells them apart, and no memory but their own
/// is read.
#[derive(Clone, Eq)]
pub struct Name {
    /// The first 16 bytes, padded with zeros, which no name contains.
    head: [u8; SHORT_BYTES_MAX],
    /// The whole name, if it is longer. A thin pointer: it saves 8 bytes for each name.
    long: Option<Arc<String>>,
}

impl Name {
    /// The name, checked.
    ///
    /// # Errors
    /// [`NameError`] if it is empty, too long or holds another character.
    pub fn new(name: &str) -> Result<Self, NameError> {
        let good = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-' | b'/');
        let fits = (1..=NAME_BYTES_MAX).contains(&name.len()) && !matches!(name, "." | "..");
        if fits && name.bytes().all(good) {
            let head = core::array::from_fn(|place| name.as_bytes().get(place).copied().unwrap_or(0));
            Ok(Self { head, long: (name.len() > SHORT_BYTES_MAX).then(|| Arc::new(name.into())) })
        } else {
            Err(NameError::Resource { name: name.chars().take(NAME_BYTES_MAX).collect() })
        }
    }

    /// As text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        if let Some(long) = &self.long {
            return long;
        }
        let end = self.head.iter().position(|byte| *byte == 0).unwrap_or(SHORT_BYTES_MAX);
        str::from_utf8(&self.head[..end]).expect("names are ASCII")
    }

    /// As a single component of a path, different for different names.
    #[must_use]
    pub fn file_name(&self) -> String {
        // No name holds a `%` itself.
        self.as_str().replace('/', "%2f")
    }
}

impl PartialEq for Name {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.head == other.head
            && ((self.long.is_none() && other.long.is_none()) || compare_long(self, other).is_eq())
    }
}

// These two stand apart so that what is left is short enough to be inlined into every search.

#[cold]
#[inline(never)]
fn compare_long(one: &Name, other: &Name) -> Ordering {
    one.long.cmp(&other.long)
}

#[cold]
#[inline(never)]
fn hash_long(long: &str, state: &mut impl Hasher) {
    long.hash(state);
}

impl Hash for Name {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.head);
        if let Some(long) = &self.long {
            hash_long(long, state);
        }
    }
}

impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let number = |name: &Self| u128::from_be_bytes(name.head);
        number(self).cmp(&number(other)).then_with(|| compare_long(self, other))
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

/// Why a resource is fenced: one line of 1 to 200 bytes without control characters. Programs of the plan find it in
/// `SITEGATE_REASON`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
pub struct Reason(Arc<str>);

impl Reason {
    /// The reason, checked.
    ///
    /// # Errors
    /// [`NameError`] if it is empty, too long or holds a control character.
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

    /// It was armed or being fenced when the fence daemon (or the host) went down, and no receipt tells how it ended.
    #[must_use]
    pub fn not_receipted() -> Self {
        Self("not-receipted".into())
    }

    /// It was found running although nothing was armed: enabled at boot, say, or started by hand.
    #[must_use]
    pub fn stray() -> Self {
        Self("runs-without-ticket".into())
    }

    /// As text.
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

/// A name or reason that cannot be one; its writer's fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// Not the name of a ticket or resource.
    #[error("\"{name}\" is not a resource name: use 1 to {NAME_BYTES_MAX} of A-Z a-z 0-9 . _ - /")]
    Resource {
        /// The name as it was given, cut to [`NAME_BYTES_MAX`] characters.
        name: String,
    },
    /// Not a reason.
    #[error("a reason is one line of 1 to {REASON_BYTES_MAX} bytes")]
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
        ];
        assert_eq!(size_of::<Name>(), 24, "there are many");
        for (one, other) in texts.iter().flat_map(|one| texts.iter().map(move |other| (*one, *other))) {
            let (left, right) = (Name::new(one).unwrap(), Name::new(other).unwrap());
            assert_eq!(left.cmp(&right), one.cmp(other), "{one} and {other}");
            assert_eq!(left == right, one == other, "{one} and {other}");
            assert_eq!(left.as_str(), one);
        }
    }

    #[test]
    fn a_reason_is_one_line() {
        assert!(Reason::new("revoked by ann").is_ok());
        for bad in ["", "a\nb", &"x".repeat(201)] {
            assert!(Reason::new(bad).is_err(), "{bad:?}");
        }
    }
}
