//! The state of replication that a cluster manager runs, such as DRBD. Only the site daemon asks for it.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::client::ClientError;
use crate::facts::ask;
use crate::site::Request;
use crate::wire::Name;

/// What a cluster knows of the data under one ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Replication {
    /// The ticket gates nothing promotable.
    None,
    /// The ticket gates something promotable that cannot be asked.
    Opaque,
    /// The ticket gates the promotion of DRBD resources, and of no others.
    Drbd(Standby),
    /// The ticket gates nothing for the moment, during its adoption or hand-back.
    Shielded,
    /// The cluster does not answer.
    Unanswered {
        /// The cause, as a clause.
        why: String,
    },
}

/// The standby's copy, as the holder's site sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standby {
    /// Why the copy is not known to be current; `None` if it is.
    pub behind: Option<String>,
    /// Whether this site may be accepting writes.
    pub is_written: bool,
    /// How old the answer may be: a broken link takes a while to show.
    pub age_ms: u64,
}

impl Standby {
    /// The answer for a copy about which nothing is known, because of `why`.
    #[must_use]
    pub const fn unknown(why: String) -> Self {
        Self { behind: Some(why), is_written: true, age_ms: 0 }
    }
}

/// The replication of `resource` now.
///
/// # Errors
/// The fence daemon does not answer.
pub async fn of(socket: &Path, resource: Name) -> Result<Replication, ClientError> {
    ask(socket, Request::Replication { resource }).await
}
