//! The formation's configuration, once the quorum commits it (docs/dev/membership.md, "The configuration").

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::attributes::Date;
use crate::author::Author;
use crate::key::Key;

/// One version of formation.toml. The protocol stores the text and never reads it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Revision {
    /// The version number, from 1.
    pub version: u64,
    /// The file, with its comments; at most [`Revision::TEXT_BYTES_MAX`].
    pub text: String,
    /// The author of the change.
    pub author: Author,
    /// The reason given for the change.
    pub reason: String,
    /// When the change was applied, by the clock of the member that took the command.
    pub at: Date,
}

impl Revision {
    /// The longest text, which has to fit into one packet.
    pub const TEXT_BYTES_MAX: usize = 768 * 1024;
    /// How many earlier versions every member keeps.
    pub const KEPT: u8 = 16;
    /// The register with the version in force.
    pub const CURRENT: Key = Key::Configuration(0);

    /// This version without its text, for promises. The text is too long to send with each of thousands of
    /// them.
    #[must_use]
    pub fn number_only(&self) -> Self {
        let text = String::new();
        let reason = String::new();
        Self { version: self.version, text, author: Author::none(), reason, at: Date(0) }
    }

    /// The register that keeps this version once it has been replaced.
    pub(crate) const fn archive(&self) -> Key {
        Key::Configuration(1 + (self.version % Self::KEPT as u64).to_le_bytes()[0])
    }
}

/// A command that commits a new formation.toml.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Draft {
    /// The version that the text replaces, or 0 for the first. The command is overruled if another version is
    /// in force by then.
    pub replaces: u64,
    /// The new text.
    pub text: String,
    /// The time of the command.
    pub at: Date,
}
