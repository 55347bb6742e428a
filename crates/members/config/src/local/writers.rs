//! `[[attribute-writer]]`: local users who may write one ticket's attributes, and nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use sitegate_host::diagnostic::Spanned;
use sitegate_protocol::TicketName;

use crate::names::WrittenTicket;

/// The tickets of each user, who is given by name or number.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AttributeWriters(pub(super) BTreeMap<String, BTreeSet<TicketName>>);

/// A table as written.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WriterEntry {
    pub(super) user: String,
    pub(super) ticket: Spanned<WrittenTicket>,
}

/// The socket for attribute writers, given that of the API.
#[must_use]
pub fn attribute_socket(socket: &Path) -> PathBuf {
    socket.with_added_extension("attr")
}

impl AttributeWriters {
    /// Whether there is no writer.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The tickets whose attributes the user with `uid` may write.
    #[must_use]
    pub fn tickets_of(&self, uid: u32) -> BTreeSet<&TicketName> {
        let users = users();
        self.0
            .iter()
            .filter(|(user, _)| id_in(&users, user) == Some(uid))
            .flat_map(|(_, tickets)| tickets)
            .collect()
    }

    /// A warning for each user that this host does not have. Such a user may be created later.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let users = users();
        let unknown = self.0.keys().filter(|user| id_in(&users, user).is_none());
        unknown
            .map(|user| format!("the attribute-writer {user:?} is not in /etc/passwd; create the user, or write its number in quotes"))
            .collect()
    }

    /// Each right, as `user: ticket`.
    pub fn rights(&self) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .flat_map(|(user, tickets)| tickets.iter().map(move |ticket| format!("{user}: {ticket}")))
    }
}

fn users() -> String {
    String::from_utf8_lossy(&fs::read("/etc/passwd").unwrap_or_default()).into_owned()
}

/// The number of `name` in `database`, which is in the format of passwd(5) or group(5); or else `name` as a
/// number.
pub(super) fn id_in(database: &str, name: &str) -> Option<u32> {
    let line = database.lines().find(|line| line.split(':').next() == Some(name));
    line.and_then(|line| line.split(':').nth(2)).unwrap_or(name).parse().ok()
}
