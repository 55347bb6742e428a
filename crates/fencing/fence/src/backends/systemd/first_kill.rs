//! The control groups that a fence kills before it asks systemd anything, which may be slow on a busy host.
//!
//! The start and each health check note them in `TICKET.groups/UNIT`. The kill proves nothing: the fence's rounds follow.

use std::fs;
use std::path::{Path, PathBuf};

use sitegate_host::durable;
use sitegate_host::modes::{PUBLIC_DIRECTORY, ensure_directory};

use super::call::Call;
use super::members::Snapshot;
use super::{groups, ticket};

fn file(call: &Call, tickets: &Path) -> PathBuf {
    tickets.join(format!("{}.groups", ticket::instance(&call.resource))).join(call.unit.as_str())
}

/// A line for each member that needs only a kill, with its name and its control group.
fn listed(Snapshot { found, table, .. }: &Snapshot) -> String {
    let units = found.all.iter().map(|name| &table[name]);
    let killed = units.filter(|unit| unit.needs_only_kill() && !matches!(unit.cgroup.as_str(), "" | "/"));
    killed.flat_map(|unit| [&unit.id, " ", &unit.cgroup, "\n"]).collect()
}

pub(super) fn note(call: &Call, tickets: &Path, snapshot: &Snapshot) {
    let (file, text) = (file(call, tickets), listed(snapshot));
    if fs::read_to_string(&file).unwrap_or_default() == text {
        return;
    }
    let has_directory = file.parent().is_some_and(|it| ensure_directory(it, PUBLIC_DIRECTORY).is_ok());
    if !has_directory || durable::replace_with_mode(&file, text.as_bytes(), 0o644).is_err() {
        // An old list could kill a unit whose stop command needs its processes.
        let _ = ticket::remove(&file);
    }
}

/// Kills the noted groups of the `open` units, which the ticket has started and not stopped since.
pub(super) fn kill(call: &Call, tickets: &Path, open: &[String]) {
    let text = fs::read_to_string(file(call, tickets)).unwrap_or_default();
    for (unit, group) in text.lines().filter_map(|line| line.split_once(' ')) {
        if open.iter().any(|name| name == unit) {
            let _ = groups::at(group).map(|group| group.kill());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::members::members;
    use super::super::members::tests::{ROOT, table};
    use super::super::teardown::Outcome;
    use super::super::teardown::tests::with;
    use super::*;

    #[test]
    fn a_unit_with_a_real_stop_command_is_not_killed_first() {
        let names = ["apache.service", "plain.service", "vip.service"];
        let mut table = table(&names.map(|name| format!("{name}: binds-to {ROOT}")).join("\n"));
        for (name, outcome) in
            names.into_iter().zip([Some(Outcome::Irrelevant), None, Some(Outcome::Unrecorded)])
        {
            let unit = table.get_mut(name).unwrap();
            (unit.cgroup, unit.teardown) =
                (format!("/{name}"), outcome.map_or_default(|it| with("ExecStop", it)));
        }
        let snapshot = Snapshot { root: ROOT.to_owned(), found: members(ROOT, &[], &table), table };
        assert_eq!(listed(&snapshot), "apache.service /apache.service\nplain.service /plain.service\n");
    }
}
