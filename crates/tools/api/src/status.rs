//! The status of a member, of the other members and of the tickets.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::open_enum::open_enum;
use crate::postgres::Database;
use crate::problem::{Impact, Problem};

/// `GET /v1/status`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Status {
    /// The name of the member that answers.
    pub member: String,
    /// The member's role.
    pub role: Role,
    /// The formation's name.
    pub formation: String,
    /// The version of sitegate that answers.
    pub version: String,
    /// Whether the member votes, or why it does not.
    pub standing: Standing,
    /// `standing` in a sentence.
    pub standing_detail: String,
    /// Whether the member knows that its store is stale, and has yet to recover. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub store_is_stale: bool,
    /// The epoch of identities: 0, and one more with each readmission or step of a change of members.
    pub epoch: u64,
    /// How often this member has started.
    pub incarnation: u64,
    /// The first digits of the digest of its formation.toml.
    pub config_digest: String,
    /// The version of the configuration in force; 0 if none was ever applied.
    #[serde(default)]
    pub config_version: u64,
    /// Whether this member's formation.toml differs from the configuration in force.
    #[serde(default)]
    pub config_file_outdated: bool,
    /// How many members vote. 0 from an older member.
    #[serde(default)]
    pub voters: usize,
    /// How many voters may be lost without losing the quorum, when all are up.
    #[serde(default)]
    pub survives: usize,
    /// The condition that a membership change is waiting for; null if none is in progress.
    #[serde(default)]
    pub change_waits_for: Option<String>,
    /// Members whose formation.toml differs.
    pub config_differs: Vec<String>,
    /// Whether the fence daemon answers.
    pub fence: FenceDaemon,
    /// Why this site has suspended renewals; null if it has not.
    pub bar: Option<Bar>,
    /// The texts of `problems`.
    pub warnings: Vec<String>,
    /// The formation's problems, the most urgent first. Null from an older member, which has only `warnings`.
    #[serde(default)]
    pub problems: Option<Vec<Problem>>,
    /// What the problems mean for the services. Omitted without problems, by a member that does not vote, and by older
    /// members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impact: Option<Impact>,
    /// All members, by number.
    pub members: Vec<MemberStatus>,
    /// The nodes of this site's cluster; empty if it has only one.
    #[serde(default)]
    pub nodes: Vec<NodeStatus>,
    /// Counts of all tickets by state, regardless of the query.
    pub summary: Summary,
    /// The first 100 pairs of PostgreSQL or of a recipe, regardless of the query.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<Database>,
    /// The tickets that the query selects, sorted by name.
    pub tickets: Vec<TicketStatus>,
    /// Set if there is another page: the value to pass as `after`.
    pub more: Option<String>,
}

/// Counts of all tickets by state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Summary {
    /// The number of tickets.
    pub tickets: usize,
    /// How many each site holds; sites that hold none are left out.
    pub held: BTreeMap<String, usize>,
    /// How many tickets this site holds with its fence daemon armed. Tickets that are resuming, stopping or
    /// being fenced may run here too. Older members omit this field.
    #[serde(default)]
    pub armed: usize,
    /// How many run: their holder is reachable, and has started a service that is not known to be down. Older
    /// members omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<usize>,
    /// Why a granted ticket does not run, or could not fail over, at this moment. Unlike a problem, this has no
    /// grace period. Older members omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unsettled: Option<String>,
    /// How many tickets have no holder.
    pub free: usize,
    /// How many of the free tickets should be held.
    pub unserved: usize,
    /// How many are paused.
    pub paused: usize,
    /// The number of tickets whose fencing fails here.
    pub fence_failing: usize,
}

/// A line of `GET /v1/watch`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Changes {
    /// The position from which a later watch can resume.
    pub position: String,
    /// Whether the line has all selected tickets, and not only those that have changed.
    pub whole: bool,
    /// The current status of the tickets.
    pub tickets: Vec<TicketStatus>,
}

/// One member, from the view of the answering member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MemberStatus {
    /// The member's name.
    pub name: String,
    /// The member's number in formation.toml.
    pub id: u8,
    /// The member's role.
    pub role: Role,
    /// Whether the member's votes count.
    #[serde(default)]
    pub membership: Vote,
    /// Whether a message from the member has arrived within three heartbeats or two seconds, whichever is longer.
    /// Between arbitrators, whether it is connected.
    pub reachable: bool,
    /// The time since the member's last message; null if none has arrived since this process began, and for
    /// the answering member.
    pub heard_ago_ms: Option<u64>,
    /// Whether it has an unknown identity, for instance after a reinstallation.
    pub quarantined: bool,
    /// Whether the member's clock drifts too much.
    pub clock_off: bool,
    /// The first digits of the digest of its formation.toml; null if not known.
    pub config_digest: Option<String>,
    /// Whole days until the member's certificate expires, negative once it has; null if not known.
    pub certificate_days_left: Option<i64>,
    /// Whether the site takes tickets; null for an arbitrator.
    pub standby: Option<Standby>,
    /// Why connecting to the member fails; null if it does not.
    pub problem: Option<String>,
    /// The kind of `problem`, if it is a common one. Older members omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem_kind: Option<LinkFault>,
    /// The version of the member's program; null if not known, or if it speaks only version 1 of the members'
    /// protocol.
    #[serde(default)]
    pub version: Option<String>,
    /// The version of the members' protocol that it speaks with the one that answers; null if not known.
    #[serde(default)]
    pub protocol_version: Option<u16>,
    /// The member's addresses, as `HOST:PORT`.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// The member's last report about itself, which is stale while it is unreachable. Null if it has sent
    /// none, as with an older member.
    #[serde(default)]
    pub report: Option<MemberReport>,
}

/// A member's report about itself to the others.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MemberReport {
    /// Whether the member's fence daemon answers.
    pub fence: FenceDaemon,
    /// The member's links to the other members.
    pub links: Vec<LinkReport>,
    /// Whether the member votes, or why it does not.
    #[serde(default)]
    pub standing: Option<Standing>,
    /// Why the member has suspended renewals; null if it has not.
    #[serde(default)]
    pub bar: Option<Bar>,
    /// The number of tickets whose fencing fails at the member.
    #[serde(default)]
    pub fence_failing: usize,
    /// Why the site would refuse every ticket; null if it would not, and for an arbitrator.
    #[serde(default)]
    pub refusal: Option<String>,
    /// How far the member's time of day is ahead of the answering member's; null if not known.
    #[serde(default)]
    pub clock_ahead_ms: Option<i64>,
}

/// One member's view of its link to another.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LinkReport {
    /// The other member.
    pub member: String,
    /// Whether that member is reachable.
    pub reachable: bool,
    /// The round trip; null if not measured.
    pub round_trip_ms: Option<f64>,
}

/// One node of a site's cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NodeStatus {
    /// The node's name in the cluster.
    pub name: String,
    /// Whether `sitegated` runs there.
    pub seat: bool,
    /// Whether the node's fence daemon keeps the deadlines of this site's tickets.
    pub in_step: bool,
    /// Whether the node's deputy has stopped polling.
    pub silent: bool,
    /// The time since the node's deputy last polled for deadlines; null if it never has, and on the node that
    /// runs `sitegated`.
    pub asked_ago_ms: Option<u64>,
}

/// One ticket, as the member that answers knows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TicketStatus {
    /// The ticket's name.
    pub ticket: String,
    /// Whether this member's formation.toml has the ticket. Older members omit it.
    #[serde(default)]
    pub listed: bool,
    /// The desired state.
    pub wanted: Wanted,
    /// The preferred site.
    pub preferred: Option<String>,
    /// Whether acquisition is disabled.
    pub paused: bool,
    /// Whether the holder leaves the service to the operator, after `pause --unmanaged`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unmanaged: bool,
    /// Whether the site of the current or last lease is attested dead. Omitted if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub attested: bool,
    /// Set from `ticket hand-back` until `ticket adopt`. `wanted` is `revoked` meanwhile.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub handed_back: Option<HandedBack>,
    /// Counts the changes of the desired state; 0 before the first.
    pub intent_version: u64,
    /// The user who changed the desired state last.
    pub intent_by: String,
    /// The reason given for that change.
    pub intent_reason: String,
    /// The holder. If several sites hold a manual ticket, the one that acquired it last.
    pub holder: Option<String>,
    /// The last holder, if a recovery has removed it and no site has taken the ticket since. `holder` is null
    /// then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_holder: Option<String>,
    /// All sites that hold the ticket, if it is a manual one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holders: Vec<String>,
    /// The fencing token of the current or last lease; 0 before the first.
    pub token: u64,
    /// Why it is certain that nothing runs; null while there is a `holder` or a `lost_holder`.
    pub proof: Option<FreeReason>,
    /// Takeovers after a loss, since the last command.
    pub takeovers: u32,
    /// When another site may take the ticket over.
    pub takeover: Takeover,
    /// Whether the holder may keep running without a quorum, however long it is silent: no lease ends that by
    /// expiring.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_deadline: bool,
    /// The length of the lease.
    pub expire_ms: u64,
    /// How long other sites wait after the lease has expired, so that the holder can fence.
    pub acquire_after_ms: u64,
    /// Whether the answering member knows that a majority has agreed on this holder, or on having none.
    pub chosen: bool,
    /// How much longer this member refuses to vote against the holder's lease; null if it protects no lease.
    pub guard_remaining_ms: Option<u64>,
    /// The candidates whose requests wait at this member for that lease to expire.
    pub parked: Vec<String>,
    /// The ticket's state at this site; null on an arbitrator.
    pub local: Option<LocalStatus>,
    /// The round of votes on the ticket that this member is running.
    pub round: Option<RoundStatus>,
    /// The ticket's attributes at all sites.
    #[serde(default)]
    pub attributes: Vec<AttributeStatus>,
    /// The ticket that this one is held with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub with: Option<String>,
    /// Whether this follower moves its group if it stays down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub critical: bool,
    /// The site to which the group would move now if this follower stayed down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moves_group_to: Option<String>,
    /// The tickets that must have started before this one starts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// The state of the gated service at the holder; null if the ticket is free or the state is not known.
    #[serde(default)]
    pub service: Option<ServiceState>,
    /// The worst condition of the ticket and its followers. Omitted if no site is to run the ticket, and by members
    /// before 0.7.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    /// The failover that would follow a failure of the holder, or that is in progress. Null unless a site
    /// holds a leased ticket.
    #[serde(default)]
    pub forecast: Option<Forecast>,
}

/// Where a ticket's service runs without sitegate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HandedBack {
    /// The site.
    pub site: String,
    /// Whether sitegate has stopped the service there, or the site is attested dead.
    pub stopped: bool,
}

/// The most that a failover loses. If both fields are null, it loses nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Loss {
    /// The writes of this last span of time.
    pub at_most_ms: Option<u64>,
    /// About this much WAL.
    pub at_most_bytes: Option<u64>,
}

/// The next failover of a ticket, from live state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Forecast {
    /// How long the holder has been unreachable; null while it is reachable.
    pub holder_unreachable_ms: Option<u64>,
    /// The site that takes over; null if none would.
    pub successor: Option<String>,
    /// The longest time until the successor has the ticket, counted from now. While the holder is reachable, it includes the
    /// service's last start, if that took 10 s or more.
    pub within_ms: Option<u64>,
    /// A ticket that has to start first. The time of that start comes on top of `within_ms`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaits: Option<String>,
    /// The acknowledged writes that the failover loses; null unless sitegate replicates the ticket's data, or watches
    /// its replication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
    /// Whether the ticket has replicated data, and nothing bounds its `loss`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub loss_unknown: bool,
    /// Why no site would take over by itself.
    pub obstacle: Option<String>,
    /// A site that is not ready, and would try all the same. It comes with an `obstacle`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_resort: Option<String>,
    /// Whether the holder keeps running without a quorum, so that a failover needs an attestation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub running_alone: bool,
}

open_enum! {
    /// Whether a ticket's clients are served at this moment.
    Condition {
        /// The service runs, and nothing stands in the way of a failover.
        Healthy = "healthy",
        /// The service runs, but could not fail over, or is about to stop.
        Degraded = "degraded",
        /// No site holds the ticket, or its service is starting or has failed.
        Down = "down",
        /// The holder is unreachable, or cannot tell whether the service runs.
        Unknown = "unknown",
    }
}

open_enum! {
    /// The state of a gated service at the holder.
    ServiceState {
        /// The holder is starting the service.
        Starting = "starting",
        /// The service has started, and its `status`, if it has one, succeeds.
        Running = "running",
        /// The holder is draining, stopping or fencing the service.
        Stopping = "stopping",
        /// The service has failed to start, or has died.
        Down = "down",
    }
}

/// An attribute of a ticket at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AttributeStatus {
    /// The site that the attribute is set at.
    pub site: String,
    /// The attribute's name.
    pub name: String,
    /// The attribute's value.
    pub value: String,
    /// When it was last set, by the clock of the member that took the command.
    pub set_at: String,
    /// How long ago that is.
    pub age_ms: u64,
}

/// A ticket's state at one site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LocalStatus {
    /// The ticket's state at this site.
    pub state: LocalState,
    /// The token of this site's lease.
    pub token: Option<u64>,
    /// Whether the ticket's resources have not started yet, or have failed.
    #[serde(default)]
    pub starting: bool,
    /// How long the fence daemon stays armed unless it is extended.
    pub remaining_ms: Option<u64>,
    /// Why this site would not take the ticket, in a sentence; null if it would.
    pub refusal: Option<String>,
    /// The state of the `before-acquire` hook.
    pub check: CheckState,
    /// The hook's output, if it failed.
    #[serde(default)]
    pub check_failed: Option<String>,
    /// Whether all levels of the fence plan fail.
    pub fence_failing: bool,
    /// Whether the fence daemon has no plan for it beyond killing its processes.
    pub unfenced: bool,
    /// Whether this site is running a drill of the ticket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drill: bool,
    /// Whether this site is stopping the service because it or its group has failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stops_after_failure: bool,
}

/// A round of votes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RoundStatus {
    /// The purpose of the round.
    pub aim: Aim,
    /// The ballot's number and its proposer, as in `7.2`.
    pub ballot: String,
    /// Whether the round is in its accept phase. It is false in the prepare phase.
    pub accepting: bool,
    /// The members that have agreed.
    pub agreed: Vec<String>,
    /// The members that refuse the round because a lease has not expired.
    pub leased: Vec<LeasedStatus>,
}

/// A member that refuses a round because a lease has not expired.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LeasedStatus {
    /// The member that refuses.
    pub by: String,
    /// The holder of the lease.
    pub holder: String,
    /// How long the refusal lasts, unless the lease is renewed.
    pub remaining_ms: u64,
}

/// `GET /v1/explain/TICKET`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Explanation {
    /// The ticket.
    pub ticket: String,
    /// The ticket's state, in one sentence.
    pub headline: String,
    /// The reasons for that state, one sentence each.
    pub reasons: Vec<String>,
    /// The expected next events.
    pub next: Vec<NextStep>,
    /// The tickets that must start before this one can, or some of those that must stop before it does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waits_for: Vec<String>,
    /// The ticket's status, which the sentences are made from.
    pub status: TicketStatus,
}

/// An expected event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct NextStep {
    /// The event, in a sentence.
    pub what: String,
    /// The time until the event; null if that depends on something else.
    pub in_ms: Option<u64>,
}

/// `GET /v1/members`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Members {
    /// All members, by number.
    pub members: Vec<MemberStatus>,
    /// The removed members, by number.
    #[serde(default)]
    pub retired: Vec<RetiredMember>,
}

/// A member that was removed. Its id is never used again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RetiredMember {
    /// The retired member's name, which a current member may have by now.
    pub name: String,
    /// The retired member's number.
    pub id: u8,
    /// The member's role.
    pub role: Role,
}

open_enum! {
    /// The role of a member.
    Role {
        /// Votes, and may hold tickets.
        Site = "site",
        /// A member that only votes.
        Arbitrator = "arbitrator",
    }
}

open_enum! {
    /// Why connecting to a member fails.
    LinkFault {
        /// The lookup of its name fails.
        Unresolved = "unresolved",
        /// Nothing listens on its port, or a firewall rejects the connection.
        Rejected = "rejected",
        /// There is no route to it, or it does not answer.
        Silent = "silent",
        /// Something answers, but with the wrong certificate or protocol, or it rejects our certificate.
        Mismatch = "mismatch",
    }
}

open_enum! {
    /// Whether a member votes, or why it does not.
    Standing {
        /// The member votes.
        Voting = "voting",
        /// The formation is bootstrapping.
        Unborn = "unborn",
        /// The member's state may be stale, and it recovers state from its peers.
        Recovering = "recovering",
        /// The member was readmitted, and waits for earlier leases to expire.
        Settling = "settling",
        /// The other members know another identity for this member.
        Quarantined = "quarantined",
        /// The member was removed from the formation.
        Retired = "retired",
    }
}

open_enum! {
    /// Whether a member's votes count.
    #[derive(Default)]
    Vote {
        /// The votes count.
        #[default]
        Voter = "voter",
        /// A learner that votes once it has caught up.
        Joining = "joining",
        /// A learner that is being removed.
        Leaving = "leaving",
    }
}

open_enum! {
    /// Whether a site's fence daemon answers.
    FenceDaemon {
        /// The fence daemon answers.
        Up = "up",
        /// The fence daemon does not answer.
        Down = "down",
        /// The member is an arbitrator, and has no fence daemon.
        None = "none",
    }
}

open_enum! {
    /// Why a site has suspended renewals.
    Bar {
        /// The disk does not commit in time.
        Disk = "disk",
        /// The fence daemon does not answer.
        Fence = "fence",
        /// The site has lost quorum.
        Unheard = "unheard",
    }
}

open_enum! {
    /// Whether a site takes tickets.
    Standby {
        /// The site takes tickets.
        Online = "online",
        /// The site takes no tickets, and keeps those that it holds.
        Keep = "keep",
        /// The site takes no tickets, and gives up those that it holds.
        Vacate = "vacate",
    }
}

open_enum! {
    /// The desired state of a ticket.
    Wanted {
        /// Granted: some site should hold the ticket.
        Managed = "managed",
        /// No site should hold the ticket.
        Revoked = "revoked",
        /// The ticket was never granted or revoked.
        Unset = "unset",
        /// Operators decide which site holds the ticket.
        Manual = "manual",
    }
}

open_enum! {
    /// Why a free ticket is safe to take.
    FreeReason {
        /// The ticket was never held.
        Never = "never",
        /// The last holder has fenced it, and has a receipt.
        Receipt = "receipt",
        /// The last holder has had the time to fence.
        Waited = "waited",
        /// An operator has declared the last holder dead.
        Attested = "attested",
    }
}

open_enum! {
    /// When another site may take a ticket over.
    Takeover {
        /// After the lease and `acquire-after`.
        Timed = "timed",
        /// After a receipt or an attestation.
        Confirmed = "confirmed",
        /// Never by itself.
        Manual = "manual",
    }
}

open_enum! {
    /// A ticket's state at one site.
    LocalState {
        /// The site does not hold the ticket.
        Idle = "idle",
        /// The site asks the other sites whether they hold a manual ticket.
        Asking = "asking",
        /// The site held the ticket before a restart, and asks a quorum to continue.
        Resuming = "resuming",
        /// The site has acquired the ticket, and arms its fence daemon.
        Arming = "arming",
        /// The site holds the ticket.
        Held = "held",
        /// The stop hook runs.
        Stopping = "stopping",
        /// The fence plan runs.
        Fencing = "fencing",
        /// The ticket is fenced, and not released yet.
        Stopped = "stopped",
    }
}

open_enum! {
    /// The state of a `before-acquire` hook.
    CheckState {
        /// The ticket has no such hook.
        None = "none",
        /// The hook has no current result.
        Unknown = "unknown",
        /// The hook runs.
        Running = "running",
        /// The hook has succeeded.
        Passed = "passed",
        /// The hook has failed.
        Failed = "failed",
    }
}

open_enum! {
    /// The purpose of a round of votes.
    Aim {
        /// To take the ticket.
        Acquire = "acquire",
        /// To renew the lease.
        Renew = "renew",
        /// To continue the lease after a restart.
        Resume = "resume",
        /// To give the ticket up.
        Release = "release",
        /// To learn or complete what an earlier round decided.
        Settle = "settle",
        /// To change the desired state.
        Wish = "wish",
    }
}
