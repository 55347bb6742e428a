//! A resource's fence plan: levels, tried in order until one succeeds.

use std::time::Duration;

use sitegate_deadman::Schedule;
use sitegate_host::clock::duration_ns;

use crate::{Driver, Effect, Reach, Step};

/// The levels of a resource's fence, in the order in which they are tried. None if the resource is
/// `unfenced`: then its processes are killed, and that is all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The levels.
    pub levels: Vec<Level>,
}

/// One level of a plan, with the time that it may take before the next level has its turn. If it is written
/// as a list, it consists of several parts, which must all succeed.
pub type Level = Step;

impl Plan {
    /// The first cause, if every level that does not reset the host lacks a program. Blocks as long as their
    /// file systems do.
    #[must_use]
    pub fn missing_programs(&self) -> Option<String> {
        let cause = |level: &Level| {
            let mut programs = level.parts().iter().flat_map(|part| part.driver.programs());
            programs.find(|program| sitegate_host::spawn::inspect(program).is_err())
        };
        let gentle = self.levels.iter().filter(|level| !level.driver.descriptor().restarts_machine());
        gentle
            .map(cause)
            .collect::<Option<Vec<_>>>()?
            .first()
            .map(|program| format!("{} is missing or not executable", program.display()))
    }

    /// The drivers of the single levels.
    pub fn drivers(&self) -> impl Iterator<Item = &Driver> + Clone {
        self.levels.iter().flat_map(Level::parts).map(|level| &level.driver)
    }

    /// Whether the resource that `started` starts is stopped before any other level can succeed: by the
    /// daemon's kill, by the first level that can fail, or, if it runs on this host, by a plan that only
    /// resets the machine.
    #[must_use]
    pub fn stops(&self, started: &Driver) -> bool {
        match (started.descriptor().reach, self.first_fallible()) {
            (Reach::Contained | Reach::Announcement, _) => true,
            (_, Some(level)) => level.parts().iter().any(|part| part.driver.has_subject_of(started)),
            (Reach::Host, None) => !self.levels.is_empty(),
            // A reset of this node leaves the cluster's other nodes running.
            (Reach::Cluster | Reach::Nodes, None) => false,
        }
    }

    pub(crate) fn first_fallible(&self) -> Option<&Level> {
        self.levels.iter().find(|level| !level.driver.descriptor().restarts_machine())
    }

    /// The longest that the levels take, from the beginning of the first until the last has succeeded or
    /// failed. Each is followed by another kill of the resource's processes, or of the level's own if it
    /// timed out.
    #[must_use]
    pub fn levels_within(&self, kill_within: Duration) -> Duration {
        self.levels.iter().map(|level| level.within + kill_within).sum()
    }

    /// The longest that the whole plan takes if nothing else is fenced meanwhile.
    #[must_use]
    pub fn within(&self, kill_within: Duration) -> Duration {
        kill_within + self.levels_within(kill_within)
    }

    /// Whether the last level cannot fail.
    #[must_use]
    pub fn certain(&self) -> bool {
        self.levels.last().is_some_and(|level| level.driver.descriptor().restarts_machine())
    }

    /// Whether the resource may run on other nodes of a cluster.
    #[must_use]
    pub fn spans_cluster(&self) -> bool {
        self.levels.iter().any(|level| level.driver.descriptor().reach == Reach::Cluster)
    }

    /// Whether the resource runs on the nodes that enrol with this host.
    #[must_use]
    pub fn waits_for_nodes(&self) -> bool {
        self.levels.first().is_some_and(|level| level.driver.descriptor().reach == Reach::Nodes)
    }

    /// Whether only the enrolled nodes can prove that the resource has stopped.
    #[must_use]
    pub fn depends_on_nodes(&self) -> bool {
        self.waits_for_nodes()
            && self.levels.iter().all(|level| level.driver.descriptor().reach == Reach::Nodes)
    }

    /// Whether the last level is the watchdog's.
    #[must_use]
    pub fn ends_in_watchdog(&self) -> bool {
        self.levels.last().is_some_and(|level| level.driver.descriptor().effect == Effect::TripsWatchdog)
    }

    /// The most programs that a level of it runs at once.
    #[must_use]
    pub fn programs_at_once(&self) -> usize {
        self.levels.iter().map(|level| level.driver.programs_at_once()).max().unwrap_or_default()
    }

    /// The plan's time limits, for the deadman.
    #[must_use]
    pub fn schedule(&self, kill_within: Duration) -> Schedule {
        Schedule {
            kill_within_ns: duration_ns(kill_within),
            level_within_ns: self.levels.iter().map(|level| duration_ns(level.within)).collect(),
        }
    }
}
