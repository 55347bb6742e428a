//! Events: what happened in the formation, as people want to read it.

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;
use crate::problem::Problem;

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The same on all members, so that receivers can deduplicate.
    pub id: String,
    /// When it happened.
    pub at: String,
    /// What happened.
    pub kind: EventKind,
    /// The ticket, if it is about one.
    pub ticket: Option<String>,
    /// The member, if it is about one.
    pub member: Option<String>,
    /// One line for people.
    pub text: String,
    /// Set if a ticket's holder changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Transfer>,
    /// Set if a problem began or ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
}

/// A change of a ticket's holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    /// The previous holder; null for a grant.
    pub from: Option<String>,
    /// The new holder; null if the ticket is free now.
    pub to: Option<String>,
    /// The new holder's token, or else the previous holder's.
    pub token: u64,
    /// Why, in a few words.
    pub cause: String,
    /// How long the ticket was not running; null if not known.
    pub down_ms: Option<u64>,
}

/// `GET /v1/story`: the events of all reachable members, merged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Story {
    /// The newest events, oldest first.
    pub events: Vec<Event>,
    /// The members whose journals could not be read.
    pub missing: Vec<String>,
}

/// The parameters of `GET /v1/story`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoryQuery {
    /// Only events about this ticket.
    pub ticket: Option<String>,
    /// Only events from this time on.
    pub since: Option<String>,
    /// At most so many events.
    pub limit: Option<usize>,
}

open_enum! {
    /// The kinds of events.
    EventKind {
        /// A site acquired a ticket that was not granted before.
        Granted = "granted",
        /// A ticket changed sites on request.
        Moved = "moved",
        /// A ticket changed sites because its holder failed.
        FailedOver = "failed-over",
        /// A site gave a ticket up, and no site has it.
        Released = "released",
        /// A problem began.
        ProblemBegan = "problem-began",
        /// A problem ended.
        ProblemEnded = "problem-ended",
    }
}
