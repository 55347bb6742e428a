//! The report's content. Its JSON is described in docs/audit.md.

use serde::Serialize;
use sitegate_api::recovery::{Availability, DataLoss, DrillRecord, Objectives};
use sitegate_member::events::time;
use sitegate_verify::Conclusion;

/// From one time to another, in ms since 1970.
pub(crate) type Period = (u64, u64);

/// The record of a period.
#[derive(Debug, Serialize)]
pub struct Report {
    pub(crate) formation: String,
    pub(crate) since: String,
    pub(crate) until: String,
    #[serde(skip)]
    pub(crate) period: Period,
    pub(crate) groups: Vec<Group>,
    pub(crate) verify: Proof,
    pub(crate) gaps: Vec<Gap>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Group {
    pub(crate) ticket: String,
    pub(crate) followers: Vec<String>,
    pub(crate) objectives: Objectives,
    /// `None` without objectives.
    pub(crate) verdict: Option<Verdict>,
    /// Why the verdict is not `met`, as clauses.
    pub(crate) reasons: Vec<String>,
    pub(crate) summary: String,
    pub(crate) time: Totals,
    pub(crate) changes: Vec<Change>,
    pub(crate) last_tests: Vec<Direction>,
    #[serde(skip)]
    pub(crate) spans: Vec<(Period, Availability)>,
}

/// From best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verdict {
    Met,
    Unknown,
    Missed,
}

/// How the period has passed for a group.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Totals {
    pub(crate) protected_ms: u64,
    pub(crate) unprotected_ms: u64,
    pub(crate) manual_ms: u64,
    pub(crate) down_ms: u64,
    pub(crate) unknown_ms: u64,
    pub(crate) off_ms: u64,
    pub(crate) longest_down_ms: Option<u64>,
    pub(crate) longest_unknown_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Drill,
    Failover,
    Move,
    /// The holder has lost its lease, and has acquired the next.
    Restart,
}

/// A drill, or a change of holder.
#[derive(Debug, Serialize)]
pub(crate) struct Change {
    pub(crate) at: String,
    #[serde(skip)]
    pub(crate) at_ms: u64,
    pub(crate) kind: Kind,
    pub(crate) from: String,
    pub(crate) to: Option<String>,
    pub(crate) cause: String,
    pub(crate) by: Option<String>,
    pub(crate) down_ms: Option<u64>,
    /// Whether `down_ms` may be only a part.
    pub(crate) at_least: bool,
    /// When clients were not served.
    #[serde(skip)]
    pub(crate) outage: Option<Period>,
    /// `None` if the group has not left its site.
    pub(crate) loss: Option<DataLoss>,
    pub(crate) verdict: Option<Verdict>,
    pub(crate) drill: Option<DrillRecord>,
}

/// The last drill with a result from one site to another.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Direction {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) at: Option<String>,
    pub(crate) passed: Option<bool>,
    pub(crate) plan_changed: Option<bool>,
    pub(crate) timers_changed: Option<bool>,
}

/// The result of `verify`.
#[derive(Debug, Serialize)]
pub(crate) struct Proof {
    pub(crate) verdict: Conclusion,
    /// From when on all journals have every entry.
    pub(crate) since: Option<String>,
    pub(crate) leases: usize,
    pub(crate) notes: Vec<String>,
}

/// A time for which a member has no entries.
#[derive(Debug, Serialize)]
pub(crate) struct Gap {
    pub(crate) member: String,
    pub(crate) since: String,
    pub(crate) until: String,
    pub(crate) cause: &'static str,
}

impl Gap {
    pub(crate) fn new(member: &str, (since_ms, until_ms): Period, cause: &'static str) -> Self {
        Self {
            member: member.to_owned(),
            since: time::format(since_ms),
            until: time::format(until_ms),
            cause,
        }
    }
}
