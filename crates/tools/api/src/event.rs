//! Events: what happened in the formation, as people want to read it.

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;
use crate::problem::Problem;

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Event {
    /// The event's ID, which is the same on all members so that receivers can deduplicate.
    pub id: String,
    /// The time of the event.
    pub at: String,
    /// The kind of event.
    pub kind: EventKind,
    /// The ticket, if it is about one.
    pub ticket: Option<String>,
    /// The member, if it is about one.
    pub member: Option<String>,
    /// A one-line description of the event.
    pub text: String,
    /// Set if a ticket's holder changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<Transfer>,
    /// Set if a problem began or ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
    /// Set if the event stands for the same event about many tickets. `ticket` is null then, and `transfer`
    /// or `problem` is an example.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folded: Option<Folded>,
    /// In a story: set if followers have changed holders with this ticket, or if other problems follow from this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub incident: Option<Box<Incident>>,
    /// The ID of the event that covers this one: in a story, an event with `incident`; live, an `incident-began`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part_of: Option<String>,
}

/// A change of a whole group's holder, or a problem with its consequences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Incident {
    /// How long some ticket of the group did not serve its clients; null if not known.
    pub down_ms: Option<u64>,
    /// Whether `down_ms` is only the part that the journals show.
    #[serde(default)]
    pub at_least: bool,
    /// One line for the event and all that are part of it.
    pub text: String,
}

impl Event {
    /// An event without a ticket, a member or details.
    #[must_use]
    pub const fn new(id: String, at: String, kind: EventKind, text: String) -> Self {
        Self {
            id,
            at,
            kind,
            ticket: None,
            member: None,
            text,
            transfer: None,
            problem: None,
            folded: None,
            incident: None,
            part_of: None,
        }
    }
}

/// The tickets of a folded event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Folded {
    /// How many tickets there are.
    pub count: usize,
    /// The names of the first 100 tickets.
    pub tickets: Vec<String>,
}

/// A change of a ticket's holder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Transfer {
    /// The previous holder; null for a grant.
    pub from: Option<String>,
    /// The new holder; null if the ticket is free now.
    pub to: Option<String>,
    /// The new holder's token, or else the previous holder's.
    pub token: u64,
    /// The cause, in a few words.
    pub cause: String,
    /// From the end of the previous holder's service until the new holder acquired the ticket; null if not known.
    pub down_ms: Option<u64>,
    /// How long clients were not served, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downtime: Option<Downtime>,
    /// The previous holder's last renewal, if its lease expired. `cause` and the event's `text` give this
    /// time as `21:30:41 UTC`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_since: Option<String>,
    /// In a story: how long the steps took, as far as the sites have recorded them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steps: Option<Box<Steps>>,
}

/// The time from the last moment at which a ticket's clients were served to the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Downtime {
    /// The part before the event's time.
    pub before_ms: u64,
    /// The whole, with the start of the service.
    pub ms: u64,
    /// Whether this is only the part that the journals show.
    pub at_least: bool,
}

/// The steps of a change of holder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Steps {
    /// From the beginning of `down_ms` until the ticket's `stop-delay` was over.
    pub drained_ms: Option<u64>,
    /// From the beginning of `down_ms` until the previous holder released the ticket.
    pub released_ms: Option<u64>,
    /// From the end of `down_ms` until the service had started.
    pub start_ms: Option<u64>,
}

/// `GET /v1/story`: the events of all reachable members, merged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Story {
    /// The newest events, oldest first.
    pub events: Vec<Event>,
    /// The members whose journals could not be read.
    pub missing: Vec<String>,
}

/// The parameters of `GET /v1/story`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct StoryQuery {
    /// Only events about these tickets: comma-separated names, with `*` and `?` as wildcards.
    pub ticket: Option<String>,
    /// Only events from this time on.
    pub since: Option<String>,
    /// How many of the newest events; 200 by default, at most 5000.
    pub limit: Option<usize>,
    /// Whether the same event about many tickets becomes one event. By default it does, unless `ticket` is
    /// set.
    pub fold: Option<bool>,
    /// True selects only changes of holders.
    pub transfers: Option<bool>,
    /// True adds the entries of all journals, as events of the kind `entry`.
    pub all: Option<bool>,
}

impl StoryQuery {
    /// The last change of the holder of `ticket`.
    #[must_use]
    pub fn last_transfer(ticket: &str) -> Self {
        Self { ticket: Some(ticket.to_owned()), limit: Some(1), transfers: Some(true), ..Self::default() }
    }
}

/// The parameters of `GET /v1/events`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct EventsQuery {
    /// The `cursor` of the last line that was read from this member. By default, the stream begins with the
    /// next event.
    pub cursor: Option<String>,
}

/// A line of `GET /v1/events`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventLine {
    /// Where to resume after this line.
    pub cursor: String,
    /// Whether events before this line were missed: the cursor was too old, or came from another member.
    pub missed: bool,
    /// Null in the first line, and in a line that reports missed events.
    pub event: Option<Event>,
}

/// `POST /v1/notify/test`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NotifyTest {
    /// One result for each receiver in `[notify]`.
    pub receivers: Vec<Delivery>,
}

/// The result of sending an event to one receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Delivery {
    /// The receiver, without secrets: `command /path`, or `webhook https://host`.
    pub receiver: String,
    /// Why the delivery failed; null if it succeeded.
    pub error: Option<String>,
    /// How long the attempt took.
    pub took_ms: u64,
}

open_enum! {
    /// The kinds of events. Notifications and `GET /v1/events` have only changes of holders, problems, incidents and tests.
    EventKind {
        /// A site acquired a ticket that was not granted before.
        Granted = "granted",
        /// A ticket changed sites on request.
        Moved = "moved",
        /// A ticket changed sites because its holder failed.
        FailedOver = "failed-over",
        /// A ticket was revoked, or has stayed free for 5 seconds.
        Released = "released",
        /// A problem began, or changed its severity.
        ProblemBegan = "problem-began",
        /// A problem ended.
        ProblemEnded = "problem-ended",
        /// A cause of problems appeared, or became critical. Only with `events = "incidents"` in `[notify]`.
        IncidentBegan = "incident-began",
        /// The problems of an `incident-began` ended.
        IncidentEnded = "incident-ended",
        /// A site lost a ticket and acquired it again.
        Reacquired = "reacquired",
        /// A grant, move or revoke that has not changed the holder.
        Requested = "requested",
        /// A ticket was paused.
        Paused = "paused",
        /// A paused ticket was resumed.
        Resumed = "resumed",
        /// An operator attested that a ticket's holder is dead.
        Attested = "attested",
        /// A site went on standby, or came back online.
        Standby = "standby",
        /// Every level of a fence plan failed.
        FencingFailed = "fencing-failed",
        /// A ticket's resources failed to start, or were restarted at their site.
        ServiceFailed = "service-failed",
        /// A member's daemon started.
        Started = "started",
        /// A member's daemon stopped.
        Stopped = "stopped",
        /// The formation was bootstrapped, or its members changed.
        MembersChanged = "members-changed",
        /// A configuration was applied or reloaded.
        ConfigChanged = "config-changed",
        /// A member's stored state, clock or journal was found unreliable.
        MemberFault = "member-fault",
        /// `sitegate drill` has passed or failed.
        Drill = "drill",
        /// An entry of the journal of `member`.
        Entry = "entry",
        /// `sitegate notify test`.
        Test = "test",
    }
}
