//! The results of a check.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use sitegate_protocol::TicketName;

/// The results for a configuration that could be loaded. The JSON has the same field names, and times are in
/// milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Checked {
    /// The name of the formation.
    pub formation: String,
    /// The digest of the formation file's meaning, the same on every member that agrees.
    pub digest: String,
    /// How many members there are.
    pub members: usize,
    /// How many members make a majority.
    pub majority: usize,
    /// Which member this host is; none without a member.toml.
    pub me: Option<String>,
    /// `heartbeat`.
    pub heartbeat_ms: u64,
    /// `rtt-max`.
    pub rtt_max_ms: u64,
    /// `max-clock-drift`.
    pub max_clock_drift_ppm: u32,
    /// The value of `recovery-wait`, or its default.
    pub recovery_wait_ms: u64,
    /// Every ticket, by name.
    pub tickets: Vec<CheckedTicket>,
    /// Settings that break a promise: the configuration should not be used as it is.
    pub problems: Vec<String>,
    /// Settings that deserve a look.
    pub warnings: Vec<String>,
    /// The problems that would make a receipt untrue, each with its ticket.
    #[serde(skip)]
    pub voiding: Vec<(TicketName, String)>,
    /// The warnings that a caller may drop because it knows more, each with its topic.
    #[serde(skip)]
    pub topics: Vec<(Topic, String)>,
}

/// The topic of a warning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    /// The formation has two members.
    TwoMembers,
    /// A resource in fenced.toml matches no ticket.
    UnusedResource,
    /// A program of one of sitegate's own packages is not installed.
    MissingPackage,
    /// A set-up command has not put a plan in force yet.
    Withheld,
    /// A ticket has no resource in fenced.toml.
    LacksPlan,
}

impl Checked {
    pub(crate) fn warn_about(&mut self, topic: Topic, warning: String) {
        self.topics.push((topic, warning.clone()));
        self.warnings.push(warning);
    }

    /// This result without the warnings and problems about `topic`.
    #[must_use]
    pub fn without(mut self, topic: Topic) -> Self {
        let dropped: BTreeSet<&String> =
            self.topics.iter().filter(|(it, _)| *it == topic).map(|(_, text)| text).collect();
        self.warnings.retain(|warning| !dropped.contains(warning));
        self.problems.retain(|problem| !dropped.contains(problem));
        self
    }

    /// Adds a problem that voids this site's proof that `ticket` has stopped.
    pub(crate) fn void(&mut self, ticket: &TicketName, cause: &str) {
        let problem = format!("ticket {ticket}: {cause}");
        self.voiding.push((ticket.clone(), problem.clone()));
        self.problems.push(problem);
    }
}

/// The checked timers of one ticket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CheckedTicket {
    /// The ticket's name.
    pub name: String,
    /// E: `expire`.
    pub expire_ms: u64,
    /// A: `acquire-after`.
    pub acquire_after_ms: u64,
    /// `timed` or `confirmed`.
    pub takeover: String,
    /// All sites, best first.
    pub order: Vec<String>,
    /// The ticket that this one is held with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub with: Option<String>,
    /// `critical`, for a ticket with `with`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub critical: Option<bool>,
    /// This host's `failover-after`.
    #[serde(skip)]
    pub failover_after: Option<std::time::Duration>,
    /// The `within` of this host's `start`, unless it has no limit of its own.
    #[serde(skip)]
    pub start_within: Option<std::time::Duration>,
    /// The check that the lease can be renewed in time.
    pub renewal: CheckedRenewal,
    /// The check that fencing ends in time; none if this host has no fence plan for the ticket.
    pub fencing: Option<CheckedFencing>,
    /// Whether this site may hold the ticket but has no fence plan for it. JSON has this among the problems.
    #[serde(skip)]
    pub lacks_plan: bool,
    /// The longest from losing the holder to the first in the order holding it, where takeover is `timed`.
    pub failover_ms: Option<u64>,
    /// The longest failover if only the last site in the order is willing.
    pub failover_last_ms: Option<u64>,
    /// The longest failover if, in addition, the holder can send but not receive.
    pub deaf_failover_ms: Option<u64>,
}

/// Inequality 1: `(k+1)·P + 2·RTT + margin ≤ E(1−ρ)`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CheckedRenewal {
    /// The inequality's left side, for the smallest allowed k.
    pub needed_ms: u64,
    /// The inequality's right side.
    pub available_ms: u64,
    /// How many heartbeats in a row can be lost.
    pub lost_heartbeats: u32,
}

/// Inequality 2: `worst case of the fence plan + margin ≤ A(1−ρ)`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CheckedFencing {
    /// The longest that the plan takes.
    pub plan_ms: u64,
    /// The inequality's left side.
    pub needed_ms: u64,
    /// The inequality's right side.
    pub available_ms: u64,
    /// The least `acquire-after` that satisfies the inequality.
    pub acquire_after_min_ms: u64,
    /// Whether the inequality holds. It need not if takeover is `confirmed`.
    pub holds: bool,
    /// Whether the levels fit, and only the watchdog's reset after them would come too late.
    #[serde(skip)]
    pub only_watchdog_is_late: bool,
}

impl Checked {
    /// Whether nothing breaks a promise.
    pub fn is_good(&self) -> bool {
        self.problems.is_empty()
    }
}

pub(crate) fn millis(length: Duration) -> u64 {
    u64::try_from(length.as_millis()).unwrap_or(u64::MAX)
}
