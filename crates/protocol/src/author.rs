//! Who gave a command.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::ids::MemberId;

/// Who gave a command, for the record.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Author {
    /// The user or certificate, at most [`Author::LENGTH_MAX`] bytes.
    pub who: String,
    /// The member that took the command; `None` before the first.
    pub via: Option<MemberId>,
}

impl Author {
    /// Bounds what every member stores per ticket.
    pub const LENGTH_MAX: usize = 128;

    /// Cuts a name or reason to the length that is stored.
    pub(crate) fn shorten(text: &str) -> String {
        text[..text.floor_char_boundary(Self::LENGTH_MAX)].into()
    }

    /// Nobody.
    #[must_use]
    pub const fn none() -> Self {
        Self { who: String::new(), via: None }
    }
}
