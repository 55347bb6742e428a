//! How everything stands, as `hello`, `status` and `history` tell it, and what became of deadlines.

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
    /// What tells this boot from others; all times below are of this boot, receipts' perhaps of an earlier one.
    pub boot_id: String,
    /// Now, on both clocks.
    pub now: Now,
    /// Is another one whenever what resources do has changed, but for the deadlines of cohorts.
    #[serde(default)]
    pub revision: u64,
    /// The site's name that programs get, if it is known.
    pub site: Option<Name>,
    /// How what is started is held together: `cgroup` or `tree`.
    pub containment: String,
    /// How many plans run their levels at once.
    pub concurrency: usize,
    /// Whether `sitegated` belongs on another node of the cluster: what this one proves is of its own node alone.
    #[serde(default)]
    pub deputy: bool,
    /// The name of this node in its cluster, if others keep the same deadlines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// All those nodes; empty if there is but this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Why the state cannot be written, if so: then nothing can be armed, and no receipt given.
    pub store_failed: Option<String>,
    /// All resources, by name.
    pub resources: Vec<ResourceStatus>,
}

/// When cohorts are fenced unless they are extended: all that changes from one heartbeat to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadlines {
    /// What tells this boot from others.
    pub boot_id: String,
    /// Now, on both clocks.
    pub now: Now,
    /// That of the [`Status`] which they belong to.
    pub revision: u64,
    /// Those of all cohorts, by number.
    pub cohorts: Vec<(CohortId, Deadline)>,
}

impl Status {
    /// The longest that fencing `resource` takes. As long as every plan has its turn at once, none waits for another.
    #[must_use]
    pub fn worst_case(&self, resource: &ResourceStatus) -> std::time::Duration {
        let alone = self.resources.len() <= self.concurrency;
        std::time::Duration::from_millis(if alone {
            resource.plan.within_ms
        } else {
            resource.plan.within_all_ms
        })
    }

    /// Takes over `deadlines`. False if something else has changed as well: then the whole status has to be asked for.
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
    /// Its name.
    pub name: Name,
    /// The cohort by whose deadline it is armed, if it shares one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cohort: Option<CohortId>,
    /// What it does.
    #[serde(flatten)]
    pub state: ResourceState,
    /// The last receipt.
    pub receipt: Option<Receipt>,
    /// What fencing it means.
    pub plan: PlanStatus,
}

/// One resource, to a client that watches it from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watched {
    /// Now, on both clocks.
    pub now: Now,
    /// How it stands.
    #[serde(flatten)]
    pub resource: ResourceStatus,
    /// How long what has joined it may take to end after SIGTERM, in ms; null if nobody may join it.
    pub join_within_ms: Option<u64>,
}

/// What a process has joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joined {
    /// The armed token.
    pub token: Token,
    /// The deadline in force.
    pub deadline: Deadline,
    /// The variables that what it executes should find.
    pub environment: BTreeMap<String, String>,
}

/// What fencing a resource means, from the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanStatus {
    /// The drivers of its levels, in order.
    pub levels: Vec<String>,
    /// The longest that the plan takes by itself until its last level is over, in ms, including kills and a reset by the watchdog.
    pub within_ms: u64,
    /// The longest that it takes if all resources are fenced at once, in ms.
    pub within_all_ms: u64,
    /// Whether its last level cannot fail.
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
    /// For a plan of so many `levels`, and with its [`certain`](PlanStatus::certain); `None` if it never resets the host.
    #[must_use]
    pub const fn of(levels: usize, certain: bool) -> Option<Self> {
        match (levels, certain) {
            (0, _) | (_, false) => None,
            (1, true) => Some(Self::Always),
            (_, true) => Some(Self::AfterFailure),
        }
    }
}

/// What a test of a resource's plan has found. Nothing was fenced for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestedResource {
    /// Its name.
    pub name: Name,
    /// The longest that the plan takes by itself, in ms.
    pub within_ms: u64,
    /// The longest that it takes if all resources are fenced at once, in ms.
    pub within_all_ms: u64,
    /// Its levels, in order.
    pub levels: Vec<TestedLevel>,
}

/// What a test of a level has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestedLevel {
    /// Its driver.
    pub driver: String,
    /// How long it may take, in ms.
    pub within_ms: u64,
    /// How long the test took, in ms.
    pub took_ms: u64,
    /// What was found.
    #[serde(flatten)]
    pub found: Found,
}

/// What a test says of a level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "found", rename_all = "kebab-case")]
pub enum Found {
    /// What it checks itself by has succeeded.
    Ready {
        /// What that was.
        what: String,
    },
    /// There is nothing that could be checked without fencing, or not more than this.
    Untested {
        /// What is known.
        what: String,
    },
    /// It would fail.
    Failed {
        /// Why.
        why: String,
    },
}

/// Something that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryEntry {
    /// Wall clock, milliseconds since 1970.
    pub unix_ms: u64,
    /// What.
    #[serde(flatten)]
    pub event: Notice,
}

/// What became of deadlines: all are in force but for these.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extended {
    /// Resources by themselves.
    pub refused: Vec<NotExtended>,
    /// The cohorts that were to be, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cohorts: Vec<CohortId>,
    /// Cohorts that there are no more: their resources have to be named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<CohortId>,
}

/// A resource whose deadline was not set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotExtended {
    /// The resource.
    pub resource: Name,
    /// The token it was asked for.
    pub token: Token,
    /// Why not.
    #[serde(flatten)]
    pub refusal: Refusal,
    /// The same in words.
    pub why: String,
}
