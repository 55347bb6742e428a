//! Finds the members of a gated unit: the units that are stopped and killed with it
//! (docs/fencing.md, "Which units belong").

use std::collections::{BTreeMap, BTreeSet};

use sitegate_backend::drivers::systemd::{is_special, is_systemds, kind};

use super::teardown::{Outcome, Teardown};
use crate::backends::engine::Containers;

/// The properties of a unit that sitegate uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Unit {
    /// The unit's main name. Its other names are aliases.
    pub(super) id: String,
    /// `LoadState`.
    pub(super) load: String,
    /// `ActiveState`.
    pub(super) active: String,
    /// `SubState`.
    pub(super) sub: String,
    /// The number of the job that is queued for it, or 0.
    pub(super) job: u32,
    /// The unit's control group, below the mount point; empty if it has none.
    pub(super) cgroup: String,
    /// The main process of a service, or 0.
    pub(super) main_pid: u32,
    /// The command that systemd is running for it, beside its main process, or 0.
    pub(super) control_pid: u32,
    /// The units that this one starts: `Wants=` and the like, and those that it activates.
    pub(super) pulls: BTreeSet<String>,
    /// The units that this socket, timer, path or automount activates.
    pub(super) triggers: BTreeSet<String>,
    /// The units that start this one.
    pub(super) pulled_by: BTreeSet<String>,
    /// The units that systemd stops together with this one.
    pub(super) stops: BTreeSet<String>,
    /// Whether being inactive is normal: it is a one-off job, starts on demand, or was skipped by a
    /// condition.
    pub(super) may_be_inactive: bool,
    pub(super) teardown: Teardown,
    pub(super) containers: Containers,
    /// How the main process has ended, as in `$EXIT_CODE` and `$EXIT_STATUS`.
    pub(super) main_exit: Option<(&'static str, String)>,
    /// Its automatic restarts since it was last started by a command.
    pub(super) restarts: u32,
    /// The Unix time in microseconds at which its main process began.
    pub(super) started_us: u64,
    /// The exits that the unit expects of its main process: whether by a signal, and the number.
    pub(super) planned_exits: BTreeSet<(bool, i32)>,
    /// Whether the main process has ended in one of those ways.
    pub(super) has_planned_exit: bool,
}

impl Unit {
    /// Whether systemd has its unit file, and so knows what it depends on and how to stop it.
    pub(super) fn is_loaded(&self) -> bool {
        self.load == "loaded"
    }

    /// Whether the unit is not running. An unknown state counts as running.
    pub(super) fn is_inactive(&self) -> bool {
        matches!(self.active.as_str(), "inactive" | "failed")
    }

    /// Whether the end of its processes is all that the unit needs to stop: any stop command only signals them.
    pub(super) fn needs_only_kill(&self) -> bool {
        let Teardown { commands, detaches, .. } = &self.teardown;
        let has_container = self.containers == Containers::InGroup && !commands.is_empty();
        commands.iter().all(|command| command.outcome == Outcome::Irrelevant)
            && !(*detaches || has_container || matches!(kind(&self.id), "mount" | "swap"))
    }

    /// Whether the unit is stopping, or waits for its turn to.
    pub(super) fn is_leaving(&self) -> bool {
        self.active == "deactivating" || self.active == "active" && self.job != 0
    }

    /// Whether the unit is neither running nor about to start.
    pub(super) fn is_down(&self) -> bool {
        self.is_inactive() && self.job == 0
    }
}

/// Units by name.
pub(super) type Table = BTreeMap<String, Unit>;

/// The units and their states at one moment.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) root: String,
    pub(super) found: Members,
    pub(super) table: Table,
}

/// The members of a gated unit, as far as the table shows them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Members {
    /// The units, each after the one that makes it a member.
    pub(super) all: Vec<String>,
    /// Units that were tied to the ticket, and do not belong because the rest of the machine uses them too.
    pub(super) skipped: BTreeSet<String>,
    /// The units that must be added to the table before the result is complete.
    pub(super) unread: BTreeSet<String>,
    /// The targets that units join: the root, and the targets that have joined one of these.
    gates: BTreeSet<String>,
}

/// Finds the members of `root`:
///
/// - `root` itself;
/// - units that systemd stops with a member (`BindsTo=`, `Requires=`, `PartOf=` and the like), and those that
///   such a unit activates;
/// - if `root` is a target, the units that it or a target below it starts (`WantedBy=`), except slices;
/// - services, sockets, timers, paths and targets that only members start;
/// - units that were `started` with the ticket, and have since lost their dependency on it.
///
/// Units of [`is_special`] are never members. A target below `root`, and a unit of [`is_systemds`] under the
/// second or third rule, is skipped if a unit that is no member starts it too.
pub(super) fn members(root: &str, started: &[String], table: &Table) -> Members {
    let gates = BTreeSet::from_iter((kind(root) == "target").then(|| root.to_owned()));
    let mut found = Members { all: vec![root.to_owned()], gates, ..Members::default() };
    loop {
        let gates = found.gates.len();
        let mut more: BTreeSet<String> =
            found.all.clone().iter().flat_map(|name| found.more(name, table)).collect();
        if more.is_empty() && gates == found.gates.len() {
            // A unit that a member still starts, and that is no member itself, has become shared.
            let is_pulled = |name: &String| {
                found.all.iter().filter_map(|by| table.get(by)).any(|by| by.pulls.contains(name))
            };
            more.extend(started.iter().filter(|name| found.is_new(name) && !is_pulled(name)).cloned());
            if more.is_empty() || !found.unread.is_empty() {
                found.skipped.retain(|name| !found.all.contains(name));
                return found;
            }
        }
        found.all.extend(more);
    }
}

impl Members {
    /// The further units that `name` makes members.
    fn more(&mut self, name: &str, table: &Table) -> Vec<String> {
        let Some(unit) = self.read(name, table) else { return Vec::new() };
        let is_gate = self.gates.contains(name);
        let mut more = Vec::new();
        for other in unit.stops.union(&unit.pulls) {
            let joins = is_gate && unit.pulls.contains(other);
            if joins && kind(other) == "target" && self.all.contains(other) {
                self.gates.insert(other.clone());
            }
            if joins && other == "machines.target" {
                // The one special target that starts workloads: all containers that are enabled.
                self.read(other, table);
                self.skipped.insert(other.clone());
            }
            if !self.is_new(other) || kind(other) == "slice" {
                continue;
            }
            let is_bound = unit.stops.contains(other) || unit.triggers.contains(other);
            let belongs = if !is_bound && !joins {
                // Mounts are no members, because any user of a path starts them. They are read for a warning.
                if kind(other) == "mount" {
                    self.read(other, table);
                }
                matches!(kind(other), "service" | "socket" | "timer" | "path" | "target")
                    && !is_systemds(other)
                    && self.is_its_own(other, table)
            } else if is_systemds(other) || !is_bound && kind(other) == "target" {
                // Another ticket's target is stopped by that ticket.
                if !other.starts_with("sitegate-ticket@") {
                    self.skipped.insert(other.clone());
                }
                self.is_its_own(other, table)
            } else {
                true
            };
            more.extend(belongs.then(|| other.clone()));
        }
        more
    }

    fn read<'a>(&mut self, name: &str, table: &'a Table) -> Option<&'a Unit> {
        if !table.contains_key(name) {
            self.unread.insert(name.to_owned());
        }
        table.get(name)
    }

    fn is_new(&self, name: &str) -> bool {
        !is_special(name) && !self.all.iter().any(|known| known == name)
    }

    /// Whether only members start this unit.
    fn is_its_own(&mut self, name: &str, table: &Table) -> bool {
        self.read(name, table).is_some_and(|unit| unit.pulled_by.iter().all(|by| self.all.contains(by)))
    }

    /// The members that other units would start without the ticket, each with those units.
    pub(super) fn started_otherwise(&self, table: &Table) -> Vec<(String, Vec<String>)> {
        let others = |name: &String| {
            let by = table.get(name).into_iter().flat_map(|unit| &unit.pulled_by);
            by.filter(|by| !self.all.contains(by)).cloned().collect::<Vec<_>>()
        };
        let all = self.all.iter().map(|name| (name.clone(), others(name)));
        all.filter(|(_, others)| !others.is_empty()).collect()
    }
}

#[cfg(test)]
pub(super) mod tests;
