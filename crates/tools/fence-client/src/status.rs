//! The bodies of the fence daemon's replies: its status, deadlines, test results and history.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::wire::{CohortId, Deadline, Name, Notice, Now, Receipt, Refusal, Token};

pub use sitegate_types::{Phase as FencePhase, State as ResourceState};

/// The state of the fence daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Version of the protocol on this socket.
    pub protocol: u32,
    /// Version of the daemon.
    pub version: String,
    /// The id of this boot. All times in the status are on its clocks, except perhaps those of receipts.
    pub boot_id: String,
    /// The current time on both clocks.
    pub now: Now,
    /// Changes whenever the state of a resource does, except for the deadlines of cohorts.
    #[serde(default)]
    pub revision: u64,
    /// The site's name that hooks get, if it is known.
    pub site: Option<Name>,
    /// How the daemon tracks the processes that it starts: `cgroup` or `tree`.
    pub containment: String,
    /// How many plans run their levels at once.
    pub concurrency: usize,
    /// Whether `sitegated` runs on another node of the cluster. This daemon's receipts then cover only its
    /// own node.
    #[serde(default)]
    pub deputy: bool,
    /// The name of this node in its cluster, if the site has several nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The names of the site's nodes; empty if it has only one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Why the state cannot be written. While this is set, the daemon can neither arm nor give a receipt.
    pub store_failed: Option<String>,
    /// All resources, by name.
    pub resources: Vec<ResourceStatus>,
}

/// The deadlines of the cohorts. They are the only part of the status that changes with each heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadlines {
    /// The id of this boot.
    pub boot_id: String,
    /// The current time on both clocks.
    pub now: Now,
    /// The revision of the [`Status`] that these deadlines belong to.
    pub revision: u64,
    /// The deadline of each cohort, sorted by id.
    pub cohorts: Vec<(CohortId, Deadline)>,
}

impl Status {
    /// The longest that fencing `resource` takes. Plans wait for each other only if there are more of them than
    /// `concurrency`.
    #[must_use]
    pub fn worst_case(&self, resource: &ResourceStatus) -> std::time::Duration {
        let alone = self.resources.len() <= self.concurrency;
        std::time::Duration::from_millis(if alone {
            resource.plan.within_ms
        } else {
            resource.plan.within_all_ms
        })
    }

    /// Updates this status with `deadlines`. Returns false if anything else has changed too: the caller must
    /// then request the whole status.
    pub fn take_over(&mut self, deadlines: &Deadlines) -> bool {
        let Deadlines { boot_id, now, revision, cohorts } = deadlines;
        if (&self.boot_id, self.revision) != (boot_id, *revision) {
            return false;
        }
        self.now = *now;
        for resource in &mut self.resources {
            if let ResourceState::Armed { deadline, .. } = &mut resource.state
                && let Some(id) = resource.cohort
                && let Ok(place) = cohorts.binary_search_by_key(&id, |(id, _)| *id)
            {
                *deadline = cohorts[place].1;
            }
        }
        true
    }
}

/// The state of one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceStatus {
    /// The resource's name.
    pub name: Name,
    /// The cohort by whose deadline it is armed, if it shares one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cohort: Option<CohortId>,
    /// The resource's state.
    #[serde(flatten)]
    pub state: ResourceState,
    /// The last receipt.
    pub receipt: Option<Receipt>,
    /// A summary of the resource's fence plan.
    pub plan: PlanStatus,
}

/// The state of a resource at the moment when a client begins to watch it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// The current time on both clocks.
    pub now: Now,
    /// The resource's state.
    #[serde(flatten)]
    pub resource: ResourceStatus,
    /// How long a process that has joined the resource may take to end after SIGTERM, in ms; null if joining
    /// is not allowed.
    pub join_within_ms: Option<u64>,
}

/// The lease under which a process has joined a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    /// The armed token.
    pub token: Token,
    /// The deadline in force.
    pub deadline: Deadline,
    /// The environment variables for the programs that the process executes.
    pub environment: BTreeMap<String, String>,
}

/// A summary of a resource's fence plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanStatus {
    /// The drivers of the plan's levels, in order.
    pub levels: Vec<String>,
    /// The longest that this plan takes alone, in ms, including kills and a reset by the watchdog.
    pub within_ms: u64,
    /// The longest that it takes if all resources are fenced at once, in ms.
    pub within_all_ms: u64,
    /// Whether the plan's last level cannot fail.
    pub certain: bool,
    /// Whether there is a `start`.
    pub starts: bool,
    /// Whether there is a `stop`.
    pub stops: bool,
}

/// When giving a ticket up resets the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[non_exhaustive]
pub enum Resetting {
    /// If the earlier levels fail.
    #[error("a failed stop resets the host")]
    AfterFailure,
    /// The plan has no other level.
    #[error("a hand-over resets the host")]
    Always,
}

impl Resetting {
    /// For a plan of so many `levels`, and with its [`certain`](PlanStatus::certain); `None` if it never
    /// resets the host.
    #[must_use]
    pub const fn of(levels: usize, certain: bool) -> Option<Self> {
        match (levels, certain) {
            (0, _) | (_, false) => None,
            (1, true) => Some(Self::Always),
            (_, true) => Some(Self::AfterFailure),
        }
    }
}

/// The result of testing a resource's plan. The test fences nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestedResource {
    /// The resource's name.
    pub name: Name,
    /// The longest that the plan takes by itself, in ms.
    pub within_ms: u64,
    /// The longest that it takes if all resources are fenced at once, in ms.
    pub within_all_ms: u64,
    /// The results of the resource's levels, in order.
    pub levels: Vec<TestedLevel>,
}

/// The result of testing one level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestedLevel {
    /// The level's driver.
    pub driver: String,
    /// The level's time limit, in ms.
    pub within_ms: u64,
    /// How long the test took, in ms.
    pub took_ms: u64,
    /// The outcome of the test.
    #[serde(flatten)]
    pub found: Found,
}

/// The outcome of a level's test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "found", rename_all = "kebab-case")]
pub enum Found {
    /// The level's check has succeeded.
    Ready {
        /// A description of the check.
        what: String,
    },
    /// The level cannot be checked without fencing, or only in part.
    Untested {
        /// A description of any partial check.
        what: String,
    },
    /// The level would fail.
    Failed {
        /// The cause.
        why: String,
    },
}

impl Found {
    /// Precedes each warning at the end of a description.
    pub const WARNING: &str = "; WARNING: ";
}

/// An event in the fence daemon's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// Wall clock, milliseconds since 1970.
    pub unix_ms: u64,
    /// The event.
    #[serde(flatten)]
    pub event: Notice,
}

/// The result of `extend`. All deadlines are in force except those that are listed as refused or unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extended {
    /// The single resources whose extension was refused.
    pub refused: Vec<NotExtended>,
    /// The ids of the cohorts that the request has formed, in its order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cohorts: Vec<CohortId>,
    /// Cohorts that no longer exist. The client must extend their resources by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<CohortId>,
}

/// A resource whose deadline was not set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotExtended {
    /// The resource.
    pub resource: Name,
    /// The token in the request.
    pub token: Token,
    /// The reason, for programs.
    #[serde(flatten)]
    pub refusal: Refusal,
    /// The reason, for people.
    pub why: String,
}
