//! The fields of each kind of entry. Their names are those on disk and never change, and they are in
//! alphabetical order.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize, Serializer};
use sitegate_protocol::{Deadline, GiveUp, Incarnation, Now, StandbyMode, Suspension, Token};

/// A field of an entry that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// The text is not `ROUND.MEMBER`.
    #[error("{0} is not a ballot")]
    Ballot(String),
    /// The text names no kind of register.
    #[error("there is no register {0}")]
    Register(String),
}

/// The detail of kinds that have no fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nothing {}

/// Identifies a process, its member and its clocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// The id of this process's clocks: the boot, `/`, and the time namespace. Without it, this member's
    /// clocks cannot be compared with another's.
    pub clock: Option<String>,
    /// The formation's name.
    pub formation: Option<String>,
    /// The member's number, which distinguishes it from a successor with the same name; none in journals of
    /// old versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u8>,
    /// The configured bound on how far apart the rates of two clocks are, parts per million.
    pub max_clock_drift_ppm: Option<u64>,
    /// The name of the journal's member.
    pub member: Option<String>,
    /// All members, with their numbers; none in journals of old versions.
    #[serde(default)]
    pub members: BTreeMap<String, u8>,
}

/// The changes of a reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// One phrase for each change.
    pub changed: Vec<String>,
}

/// How far all other clocks leapt ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leap {
    /// The size of the clock's leap, in nanoseconds.
    pub leap_ns: u64,
}

/// The time between two heartbeats that a majority has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// The length of the gap, in nanoseconds.
    pub gap_ns: u64,
}

/// The result of a rehearsed failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drilled {
    /// The token of the lease that was lost.
    pub token: Token,
    /// Whether the failover was in time, and nothing failed.
    pub passed: bool,
    /// From the last renewal until the service ran at another site; none if it never did.
    pub recovered_ms: Option<u64>,
}

/// A number of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// The number of entries.
    pub count: u64,
}

/// A command, by whom and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The user or certificate.
    pub by: String,
    /// The command's name on the command line.
    pub command: String,
    /// The reason that was given; may be empty.
    pub reason: String,
    /// The request's id. Commands with the same id are the same command.
    pub request: u64,
}

/// A ballot, written as `ROUND.MEMBER`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Ballot(pub sitegate_protocol::Ballot);

impl Serialize for Ballot {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl TryFrom<String> for Ballot {
    type Error = ParseError;

    fn try_from(text: String) -> Result<Self, ParseError> {
        text.parse()
    }
}

impl FromStr for Ballot {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let parts = text.split_once('.').and_then(|(round, member)| {
            let round = round.parse().ok().filter(|round| *round <= sitegate_protocol::Ballot::ROUND_MAX)?;
            Some(sitegate_protocol::Ballot::new(round, member.parse().ok()?))
        });
        parts.map(Self).ok_or_else(|| ParseError::Ballot(text.to_owned()))
    }
}

/// An attempt to acquire a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acquiring {
    /// The ballot of the attempt.
    pub ballot: Ballot,
}

/// Identifies a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenDetail {
    /// The lease's token.
    pub token: Token,
}

/// A fence that has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The token of the lease.
    pub token: Token,
    /// Whether the service was found running after its receipt, or without a ticket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stray: bool,
}

/// The end of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    /// Whether the process exits without having been asked to; none in journals of old versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<bool>,
}

/// A check that has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failed {
    /// The cause; none in journals of old versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// When the service was last seen running, in nanoseconds of the boot clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_at_ns: Option<u64>,
    /// When it first failed its check after that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_at_ns: Option<u64>,
}

/// A service that has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Serving {
    /// The lease's token.
    pub token: Token,
    /// Whether it was a synchronous standby, without which the previous holder could not commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_synchronous: bool,
}

/// A deadline by both clocks of the member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Until {
    /// `CLOCK_BOOTTIME`, ns.
    pub deadline_boot_ns: u64,
    /// `CLOCK_MONOTONIC_RAW`, ns.
    pub deadline_raw_ns: u64,
}

impl From<Deadline> for Until {
    fn from(deadline: Deadline) -> Self {
        Self { deadline_boot_ns: deadline.boot.0, deadline_raw_ns: deadline.raw.0 }
    }
}

/// A lease that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Armed {
    /// When the lease ends unless it is renewed; none in journals of old versions.
    #[serde(flatten)]
    pub until: Option<Until>,
    /// The time until the deadline, in ms.
    #[serde(default)]
    pub remaining_ms: u64,
    /// The lease's token.
    pub token: Token,
}

/// A lease that is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivingUp {
    /// The deadline in force, which is the latest end of the lease.
    #[serde(flatten)]
    pub until: Option<Until>,
    /// The lease's token.
    pub token: Token,
    /// The reason; none in journals of old versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<GiveUp>,
    /// Whether the ticket is only following its leader. `why` is then `Vacate`, which earlier versions can
    /// read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
    /// Whether the host is about to be reset. `why` is then `Standby`, which earlier versions can read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub before_reset: bool,
}

/// Whether a ticket is granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Wanted {
    /// Some site should hold the ticket.
    Managed,
    /// No site should hold the ticket.
    Revoked,
}

/// A ticket's desired state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// An operator has attested that nothing runs under a token up to this one.
    pub attested: Option<Token>,
    /// The user who changed the desired state last.
    #[serde(default)]
    pub by: String,
    /// Whether acquisition is paused.
    #[serde(default)]
    pub paused: bool,
    /// The preferred site.
    pub preferred: Option<String>,
    /// The reason that was given.
    #[serde(default)]
    pub reason: String,
    /// The holder of a token up to this one must give the ticket up.
    pub vacate: Option<Token>,
    /// Grows with every change.
    pub version: u64,
    /// The member that took the command.
    pub via: Option<String>,
    /// Whether the ticket is granted; none in journals of old versions.
    pub wanted: Option<Wanted>,
}

/// A lease that a candidate waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parked {
    /// How much longer this member protects the lease, in ms.
    pub remaining_ms: u64,
}

/// The holders of a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holders {
    /// The names of the sites that hold the ticket.
    pub holders: Vec<String>,
}

/// A level of a fence plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceLevel {
    /// Which level, from 1.
    pub level: u32,
    /// The token of the lease that is fenced.
    pub token: Token,
}

/// A receipt of the fence daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// When the fence began.
    pub began: Option<Now>,
    /// When the fence was proven.
    pub ended: Option<Now>,
    /// The level that succeeded, from 1; none if the plan only kills processes.
    pub level: Option<u32>,
    /// The largest token that it covers.
    pub token: Token,
}

/// The peers of a member that is recovering its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryPeers {
    /// How many peers had answered.
    pub answered: u8,
    /// How many peers are needed.
    pub needed: u8,
}

/// An epoch of the formation's identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochDetail {
    /// Counts readmissions.
    pub epoch: u64,
}

/// One start of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Life {
    /// The number of the member's starts.
    pub incarnation: Incarnation,
}

/// The drift of a clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offset {
    /// The clock's deviation, in parts per million.
    pub ppm: i64,
}

/// A site's standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mode {
    /// The standby mode.
    pub standby: StandbyMode,
}

/// Why renewals are suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// The reason.
    pub bar: Suspension,
}

/// A problem, with the fields of the API that the entry does not have itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The kind of problem.
    pub id: String,
    /// Identifies this occurrence on all members.
    pub occurrence: String,
    /// The page and section of the manual with the runbook.
    pub runbook: String,
    /// `critical` or `warning`.
    pub severity: String,
    /// When the problem began, RFC 3339.
    pub started_at: String,
    /// The problem in one sentence.
    pub text: String,
    /// The occurrence of the problem from which this one follows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caused_by: Option<String>,
}
