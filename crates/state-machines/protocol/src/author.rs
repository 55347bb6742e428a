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
    /// The stored length of a user's name, and of the reason for a change of the members or the configuration.
    pub const LENGTH_MAX: usize = 128;
    /// The stored length of the reason for a ticket's command. With it, a desired state is no larger than the attributes.
    pub const REASON_MAX: usize = 1000;

    /// The author of a change that no operator has asked for.
    pub const AUTOMATIC: &str = "sitegate";

    /// Cuts a text to `most` bytes, and marks the cut.
    pub(crate) fn shorten(text: &str, most: usize) -> String {
        const MARK: &str = "…";
        if text.len() <= most {
            text.into()
        } else {
            [&text[..text.floor_char_boundary(most - MARK.len())], MARK].concat()
        }
    }

    /// The author of a value that no command has written yet.
    #[must_use]
    pub const fn none() -> Self {
        Self { who: String::new(), via: None }
    }
}
