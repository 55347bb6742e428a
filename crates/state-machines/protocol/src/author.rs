//! The author of a command.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::ids::MemberId;

/// The author of a command, as stored with its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Author {
    /// The user or certificate, at most [`Author::LENGTH_MAX`] bytes.
    pub who: String,
    /// The member that took the command; `None` before the first.
    pub via: Option<MemberId>,
}

impl Author {
    /// Limits how much text every member stores per ticket.
    pub const LENGTH_MAX: usize = 128;

    /// The author of a change that no operator has asked for.
    pub const AUTOMATIC: &str = "sitegate";

    /// Truncates a name or reason to the stored length.
    pub(crate) fn shorten(text: &str) -> String {
        text[..text.floor_char_boundary(Self::LENGTH_MAX)].into()
    }

    /// The author of a value that no command has written yet.
    #[must_use]
    pub const fn none() -> Self {
        Self { who: String::new(), via: None }
    }
}
