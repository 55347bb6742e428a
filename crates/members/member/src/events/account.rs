//! One member's contribution to the story, from its journal. Members exchange it as JSON, so fields may only
//! be added.
//!
//! Every duration is measured on one member's `CLOCK_BOOTTIME`. Times of day only order the events.

use serde::{Deserialize, Serialize};
use sitegate_api::Event;
use sitegate_host::text::one_line;
use sitegate_protocol::Token;

/// Records in one line of `GET /v1/story/account`, so that no line takes long to parse.
const RECORDS_PER_PART: usize = 500;

/// The leases and notes from one journal, or a part of them.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Account {
    pub(super) leases: Vec<Lease>,
    pub(super) notes: Vec<Note>,
}

impl Account {
    /// Splits the account into small parts.
    pub fn into_parts(self) -> impl Iterator<Item = Self> {
        let mut leases = self.leases.into_iter();
        let mut notes = self.notes.into_iter();
        std::iter::from_fn(move || {
            let leases: Vec<Lease> = leases.by_ref().take(RECORDS_PER_PART).collect();
            let notes: Vec<Note> = notes.by_ref().take(RECORDS_PER_PART - leases.len()).collect();
            (leases.len() + notes.len() > 0).then_some(Self { leases, notes })
        })
    }
}

/// An event that is not a change of holder.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Note {
    /// Boxed, because each of 10 000 tickets has a short list of notes.
    pub(super) event: Box<Event>,
    /// The text names who gave the command, which only the member that took the command knows.
    pub(super) has_author: bool,
}

/// The period in which one site held a ticket under one token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Lease {
    pub(super) ticket: String,
    pub(super) token: Token,
    pub(super) begin: Option<Begin>,
    pub(super) end: End,
}

/// How a lease began.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Begin {
    pub(super) at_ms: u64,
    pub(super) evidence: Evidence,
    /// The grant that the lease fulfils.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) grant: Option<Request>,
    /// The protocol counted a takeover.
    pub(super) is_takeover: bool,
    /// The time since the last renewal of the previous lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) silent: Option<Gap>,
    /// The time since the previous lease was released.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) free: Option<Gap>,
    /// The time since the move of the previous lease was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) requested: Option<Gap>,
    /// From the beginning of the lease until its resources had started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) starting_ms: Option<u64>,
    /// The new holder was a synchronous standby.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) was_synchronous: bool,
}

/// How a member knows that a lease began, weakest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Evidence {
    /// The member learned of the lease from others, possibly much later.
    #[default]
    Learnt,
    /// The member voted for the lease. A quorum may not have.
    Voted,
    /// The member is the holder.
    Acquired,
}

/// The time between something that happened to an earlier lease and the beginning of a lease.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Gap {
    /// The earlier lease.
    pub(super) after: Token,
    pub(super) ms: u64,
}

/// How a lease ended, as far as that is known.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct End {
    /// How long the lease lasts after a renewal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expire_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cause: Option<Cause>,
    /// The output of the failed check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) failure: Option<String>,
    /// The move or revoke that made the holder give the ticket up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) request: Option<Request>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) attestation: Option<Request>,
    /// When the ticket became free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) freed_at_ms: Option<u64>,
    /// From when the holder began to stop the resources until the ticket was free.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stopping_ms: Option<u64>,
    /// The first part of `stopping_ms`, in which the holder waited for `stop-delay`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) draining_ms: Option<u64>,
    /// The first part of `stopping_ms`, between the last check that the service passed and the first that it failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) unchecked_ms: Option<u64>,
    /// The holder has continued a stop that began on another node or before a reboot, so `stopping_ms` is too short.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_stop_resumed: bool,
}

/// Why a holder lost a ticket or gave it up. Mostly, only that site knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Cause {
    Moved,
    Revoked,
    Standby,
    Shutdown,
    Removed,
    Unconfigured,
    GrantedTwice,
    Prerequisite,
    Followed,
    StartFailed,
    Unhealthy,
    NoQuorum,
    FenceDaemonLost,
    DiskStalled,
    DaemonStopped,
    Restarted,
    Drill,
    Reset,
    /// The lease ended for no reason that the holder has recorded, or for one that this release does not
    /// know.
    #[serde(other)]
    Lost,
}

/// A change of a ticket's desired state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub(super) version: u64,
    pub(super) is_revoke: bool,
    /// The request's user and reason, as [`author`] formats them.
    pub(super) author: String,
    /// The user alone.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) by: String,
}

impl Request {
    /// The id of this request's event, which is used until the request has changed the holder.
    pub(super) fn id(&self, ticket: &str) -> String {
        format!("request:{ticket}:{}", self.version)
    }
}

/// ` by alice (kernel update)`, or less if less is known.
pub(super) fn author(by: &str, reason: &str) -> String {
    match (one_line(by), one_line(reason)) {
        (by, _) if by.is_empty() => String::new(),
        (by, reason) if reason.is_empty() => format!(" by {by}"),
        (by, reason) => format!(" by {by} ({reason})"),
    }
}

impl Lease {
    pub(super) fn new(ticket: &str, token: Token) -> Self {
        Self { ticket: ticket.to_owned(), token, begin: None, end: End::default() }
    }

    /// Adds what another member knows of the same lease.
    pub(super) fn merge(&mut self, other: Self) {
        self.begin = match (self.begin.take(), other.begin) {
            (Some(one), Some(other)) => Some(one.merged(other)),
            (one, other) => one.or(other),
        };
        let ours = std::mem::take(&mut self.end);
        let theirs = other.end;
        // Only the holder measures the stop, and its cause is better than the guess of another member.
        let (best, rest) = if theirs.stopping_ms.is_some() { (theirs, ours) } else { (ours, theirs) };
        self.end = End {
            expire_ms: best.expire_ms.or(rest.expire_ms),
            cause: best.cause.or(rest.cause),
            failure: best.failure.or(rest.failure),
            request: best.request.or(rest.request),
            attestation: best.attestation.or(rest.attestation),
            freed_at_ms: best.freed_at_ms.into_iter().chain(rest.freed_at_ms).min(),
            stopping_ms: best.stopping_ms,
            draining_ms: best.draining_ms,
            unchecked_ms: best.unchecked_ms,
            is_stop_resumed: best.is_stop_resumed,
        };
    }
}

impl End {
    pub(super) const fn is_unexplained(&self) -> bool {
        self.request.is_none() && self.cause.is_none()
    }
}

impl Gap {
    /// The gap after the later lease, or else `best`. A member that has missed the end of a lease measures
    /// from an earlier one.
    fn newest(best: Option<Self>, other: Option<Self>) -> Option<Self> {
        if other.map(|gap| gap.after) > best.map(|gap| gap.after) { other } else { best }
    }
}

impl Begin {
    fn merged(self, other: Self) -> Self {
        let is_better = (other.evidence, self.at_ms) > (self.evidence, other.at_ms);
        let (best, rest) = if is_better { (other, self) } else { (self, other) };
        // A member that lost the holder before the others did measures too long a silence.
        let silent = match (best.silent, rest.silent) {
            (Some(one), Some(other)) if one.after == other.after && other.ms + 1000 < one.ms => Some(other),
            (one, other) => Gap::newest(one, other),
        };
        Self {
            silent,
            free: Gap::newest(best.free, rest.free),
            requested: Gap::newest(best.requested, rest.requested),
            is_takeover: best.is_takeover || rest.is_takeover,
            ..best
        }
    }
}
