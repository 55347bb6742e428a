//! How a peer connection begins.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sitegate_config::{Formation, FormationDigest};
use sitegate_protocol::{Epoch, MemberId};

use super::message::{WireError, encode};

/// The oldest version of the wire that this build understands.
pub const VERSION_OLDEST: u16 = 1;
/// The newest version of the wire that this build understands.
pub const VERSION_NEWEST: u16 = 8;
/// The first version in which members and configuration can change. Once they have, no earlier one is spoken.
pub const VERSION_CHANGES: u16 = 3;
/// The first version that carries conditional writes of attributes.
pub const VERSION_CONDITIONS: u16 = 5;
/// The first version that carries a hand-back.
pub const VERSION_HAND_BACK: u16 = 7;
/// The longest release that is shown, in characters.
const RELEASE_CHARS_MAX: usize = 32;

/// The kind of traffic that a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lane {
    /// Heartbeats, pings and their answers: small, and nothing may queue before them.
    Pulse,
    /// All other messages.
    Bulk,
}

impl Lane {
    /// Both lanes.
    pub const ALL: [Self; 2] = [Self::Pulse, Self::Bulk];

    /// The other lane.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::Pulse => Self::Bulk,
            Self::Bulk => Self::Pulse,
        }
    }

    /// The lane's name in logs and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pulse => "pulse",
            Self::Bulk => "bulk",
        }
    }
}

/// The caller's first message. Its certificate identifies the caller.
///
/// These fields stay as they are in all versions. Later versions may append fields, which are ignored here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The oldest version of frames that the caller understands.
    pub oldest: u16,
    /// The newest version of frames that the caller understands.
    pub newest: u16,
    /// The digest of the formation's name and its members' numbers, names and roles. A caller with another is
    /// refused, unless either side has a membership.
    pub id_map: [u8; 32],
    /// The digest of the whole formation file. A difference causes a warning.
    pub configuration: [u8; 32],
    /// The connection's lane.
    pub lane: Lane,
    /// The id of the caller's current boot, from which its clock counts.
    pub boot: u128,
}

/// The other side's only message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HelloReply {
    /// The caller is accepted.
    Welcome {
        /// The version of the frames that follow.
        version: u16,
        /// The digest of the formation file, as in [`Hello`].
        configuration: [u8; 32],
    },
    /// The caller is refused.
    Refused(Refused),
}

/// The fields that follow a [`Hello`] or a [`HelloReply`] in the same message, since version 2. Version 1
/// ignores them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extras {
    /// The version of the sender's program.
    pub release: String,
    /// In a hello: the connection only carries one probe, to check the path.
    pub is_path_check: bool,
}

impl Extras {
    /// The extras of this program.
    #[must_use]
    pub fn ours() -> Self {
        Self { release: env!("CARGO_PKG_VERSION").into(), is_path_check: false }
    }

    /// Reads them from behind the `T` that `message` begins with, if they are there. The release is made safe
    /// to print.
    #[must_use]
    pub fn of<T: DeserializeOwned>(message: &[u8]) -> Option<Self> {
        let (_, rest) = postcard::take_from_bytes::<T>(message).ok()?;
        let (extras, _later) = postcard::take_from_bytes::<Self>(rest).ok()?;
        let release = extras.release.chars().filter(char::is_ascii_graphic).take(RELEASE_CHARS_MAX).collect();
        Some(Self { release, ..extras })
    }
}

/// The fields that follow the [`Extras`], since version 3. A name does not identify a member, because its
/// successor may have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sender {
    /// The sender's number.
    pub id: MemberId,
    /// The rank of the sender's membership; `None` while it has only its formation.toml.
    pub rank: Option<(u32, Epoch)>,
}

impl Sender {
    /// Reads it from behind the `T` and the [`Extras`] that `message` begins with, if it is there.
    #[must_use]
    pub fn of<T: DeserializeOwned>(message: &[u8]) -> Option<Self> {
        postcard::take_from_bytes::<(T, Extras, Self)>(message).ok().map(|((_, _, sender), _later)| sender)
    }
}

/// The bytes of a [`Hello`] or a [`HelloReply`], with all that follows it in the same message.
#[must_use]
pub fn encode_greeting<T: Serialize>(greeting: &T, extras: &Extras, sender: Sender) -> Vec<u8> {
    encode(&(greeting, extras, sender))
}

/// Why a caller was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refused {
    /// The two members have no version in common.
    #[error("it supports protocol versions {oldest} to {newest}")]
    Version {
        /// The oldest version that the called member understands.
        oldest: u16,
        /// The newest version that the called member understands.
        newest: u16,
    },
    /// The formation files have different members.
    #[error("its formation.toml has different members, ids or roles: use the same file on both")]
    IdMap,
    /// The called member knows no member with the caller's id and name. Since version 3.
    #[error("it does not know this member yet")]
    NotListed,
    /// The caller was removed from the formation. Since version 3.
    #[error("this member was removed from the formation")]
    CallerRetired,
    /// The called member was removed from the formation. Since version 3.
    #[error("it was removed from the formation")]
    Retired,
}

impl Hello {
    /// The hello of a member with `formation`.
    #[must_use]
    pub fn new(formation: &Formation, lane: Lane, boot: u128) -> Self {
        Self::with_digest(formation, FormationDigest::of(formation), lane, boot)
    }

    /// Like [`new`](Self::new), with a known digest. Computing that for 10 000 tickets takes milliseconds.
    #[must_use]
    pub fn with_digest(formation: &Formation, digest: FormationDigest, lane: Lane, boot: u128) -> Self {
        Self {
            oldest: VERSION_OLDEST,
            newest: VERSION_NEWEST,
            id_map: *FormationDigest::of_id_map(formation).as_bytes(),
            configuration: *digest.as_bytes(),
            lane,
            boot,
        }
    }

    /// The hello's bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Parses a hello, and ignores the fields that later versions append.
    ///
    /// # Errors
    /// [`WireError::Garbage`].
    pub fn decode(message: &[u8]) -> Result<Self, WireError> {
        Ok(postcard::take_from_bytes(message)?.0)
    }
}

impl HelloReply {
    /// The reply's bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Parses a reply, and ignores the fields that later versions append.
    ///
    /// # Errors
    /// [`WireError::Garbage`].
    pub fn decode(message: &[u8]) -> Result<Self, WireError> {
        Ok(postcard::take_from_bytes(message)?.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example;

    #[test]
    fn later_fields_are_ignored() {
        let hello = Hello::new(&example::formation(example::MEMBERS), Lane::Pulse, 1);
        let mut bytes = hello.encode();
        bytes.extend([1, 2, 3]);
        assert_eq!(Hello::decode(&bytes).unwrap(), hello);
    }
}
