//! What each kind of entry says beside its kind. Fields keep their names: they are what is on disk, in the order of the alphabet.

use std::collections::BTreeMap;
use std::str::FromStr;

use serde::{Deserialize, Serialize, Serializer};
use sitegate_protocol::{Bar, Deadline, GiveUp, Incarnation, Now, StandbyMode, Token};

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

/// Kinds that say all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nothing {}

/// Which process, of whom, by which clocks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// What tells the clocks that this process reads from others: the boot, `/`, the time namespace. Without it nobody can
    /// compare this member's clocks with another's.
    pub clock: Option<String>,
    /// The formation's name.
    pub formation: Option<String>,
    /// The member's number, which tells it from a successor with the same name; none in journals of old versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u8>,
    /// The configured bound on how far apart the rates of two clocks are, parts per million.
    pub max_clock_drift_ppm: Option<u64>,
    /// Whose journal it is.
    pub member: Option<String>,
    /// All members, with their numbers; none in journals of old versions.
    #[serde(default)]
    pub members: BTreeMap<String, u8>,
}

/// What has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// One thing each, in words.
    pub changed: Vec<String>,
}

/// How far all other clocks went on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leap {
    /// Nanoseconds.
    pub leap_ns: u64,
}

/// The time between two heartbeats that a majority has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Nanoseconds.
    pub gap_ns: u64,
}

/// The result of a rehearsed failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drilled {
    /// The tenure that was lost.
    pub token: Token,
    /// Whether the failover was in time, and nothing failed.
    pub passed: bool,
    /// From the last renewal until the service ran at another site; none if it never did.
    pub recovered_ms: Option<u64>,
}

/// How many.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Entries.
    pub count: u64,
}

/// A command, by whom and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The user or certificate.
    pub by: String,
    /// Its name on the command line.
    pub command: String,
    /// What they said for it; may be empty.
    pub reason: String,
    /// The same number is the same command.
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

/// A try to acquire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acquiring {
    /// The round in which.
    pub ballot: Ballot,
}

/// A tenure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenDetail {
    /// Its token.
    pub token: Token,
}

/// A fence that has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    /// The token of the tenure.
    pub token: Token,
    /// Whether the service was found running after its receipt, or without a ticket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stray: bool,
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

/// A tenure that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Armed {
    /// When it ends if it is not renewed; none in journals of old versions.
    #[serde(flatten)]
    pub until: Option<Until>,
    /// How far away that was, ms.
    #[serde(default)]
    pub remaining_ms: u64,
    /// Its token.
    pub token: Token,
}

/// A tenure that is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivingUp {
    /// The deadline in force: until then it is held, whenever this is read.
    #[serde(flatten)]
    pub until: Option<Until>,
    /// Its token.
    pub token: Token,
    /// Why; none in journals of old versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<GiveUp>,
    /// Whether it only follows the ticket that it is held with. `why` is then `Vacate`, which earlier versions can read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows: bool,
    /// Whether the host is about to be reset. `why` is then `Standby`, which earlier versions can read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub before_reset: bool,
}

/// Whether anybody should hold a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Wanted {
    /// Somebody should.
    Managed,
    /// Nobody should.
    Revoked,
}

/// What is wanted for a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent {
    /// An operator vouches that nothing runs under a token up to this one.
    pub attested: Option<Token>,
    /// Who changed it last.
    #[serde(default)]
    pub by: String,
    /// No new tenure.
    #[serde(default)]
    pub paused: bool,
    /// Who rather.
    pub preferred: Option<String>,
    /// Why.
    #[serde(default)]
    pub reason: String,
    /// The holder of a token up to this one gives it up.
    pub vacate: Option<Token>,
    /// Grows with every change.
    pub version: u64,
    /// The member that took the command.
    pub via: Option<String>,
    /// Whether anybody should hold it; none in journals of old versions.
    pub wanted: Option<Wanted>,
}

/// A guarded lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parked {
    /// How long it is guarded yet, ms.
    pub remaining_ms: u64,
}

/// Who holds a ticket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holders {
    /// Names of sites.
    pub holders: Vec<String>,
}

/// A level of a fence plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceLevel {
    /// Which level, from 1.
    pub level: u32,
    /// The tenure that is fenced.
    pub token: Token,
}

/// A receipt of the fence daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// When the fence began.
    pub began: Option<Now>,
    /// When the proof was in.
    pub ended: Option<Now>,
    /// The level that succeeded, from 1; none if killing its processes was all there was to do.
    pub level: Option<u32>,
    /// The largest token that it covers.
    pub token: Token,
}

/// Witnesses of a member that may have forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witnesses {
    /// How many had answered.
    pub answered: u8,
    /// How many it takes.
    pub needed: u8,
}

/// An epoch of the formation's identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochDetail {
    /// Counts readmissions.
    pub epoch: u64,
}

/// A life of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Life {
    /// Counts its starts.
    pub incarnation: Incarnation,
}

/// How far a clock runs off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offset {
    /// Parts per million.
    pub ppm: i64,
}

/// A site's standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mode {
    /// What it does about tickets.
    pub standby: StandbyMode,
}

/// Why heartbeats stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// Why.
    pub bar: Bar,
}

/// A problem, with the fields of the API that the entry does not have itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The kind of problem.
    pub id: String,
    /// Identifies this occurrence on all members.
    pub occurrence: String,
    /// The page and section of the manual that say what to do.
    pub runbook: String,
    /// `critical` or `warning`.
    pub severity: String,
    /// When the problem began, RFC 3339.
    pub started_at: String,
    /// The problem in one sentence.
    pub text: String,
}
