//! Units that count as stopped although systemd still waits for the kernel to free their killed processes.

use sitegate_backend::drivers::systemd::kind;
use sitegate_host::harmless::is_harmless;
use sitegate_host::process;

use super::defects::own_mounts;
use super::groups;
use super::members::{Snapshot, Unit};

/// What is left of a unit's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Processes {
    None,
    /// All of them are [harmless](is_harmless).
    Exiting,
    /// Some may run, or that is unknown.
    Alive,
}

impl Processes {
    /// Those in the unit's control `groups`, and its main process, which may be in any group.
    pub(super) fn of<'g>(unit: &Unit, groups: impl IntoIterator<Item = &'g String>) -> Self {
        let in_group = |group: &String| match groups::populated(group) {
            Ok(false) => Self::None,
            Ok(true) if groups::at(group).and_then(|it| it.only_harmless()).is_some() => Self::Exiting,
            _ => Self::Alive,
        };
        let main = match i32::try_from(unit.main_pid) {
            Ok(0) => Self::None,
            Ok(pid) if is_harmless(pid) => Self::Exiting,
            Ok(pid) if process::stat(pid).is_none_or(|stat| !stat.alive()) => Self::None,
            _ => Self::Alive,
        };
        groups.into_iter().filter(|group| !group.is_empty()).map(in_group).fold(main, Ord::max)
    }
}

/// Whether `units` are all down, or wait only for exiting processes. systemd starts and restarts nothing for a unit with a
/// pending stop. A mount has to be unmounted before its writes are over, and those processes keep it busy.
pub(super) fn are_only_exiting(
    snapshot: &Snapshot,
    units: &[&Unit],
    processes: impl Fn(&Unit) -> Processes,
) -> bool {
    let is_mount = |unit: &&Unit| matches!(kind(&unit.id), "mount" | "automount" | "swap");
    let owes_nothing = |unit: &&Unit| unit.is_down() || unit.is_leaving() && unit.needs_only_kill();
    !units.iter().any(is_mount)
        && own_mounts(snapshot).next().is_none()
        && units.iter().all(owes_nothing)
        && units.iter().map(|unit| processes(unit)).max() == Some(Processes::Exiting)
}

#[cfg(test)]
mod tests {
    use super::super::members::members;
    use super::super::members::tests::{ROOT, table};
    use super::super::teardown::Outcome;
    use super::super::teardown::tests::with;
    use super::*;

    /// Whether a target and a web server that are stopping count as stopped, beside `other`.
    fn counts(other: &str, change: impl Fn(&mut Unit), [of_web, of_other]: [Processes; 2]) -> bool {
        let mut table = table(&format!("web.service: binds-to {ROOT}\n{other}: binds-to {ROOT}"));
        table.values_mut().for_each(|unit| (unit.active, unit.job) = ("active".to_owned(), 7));
        table.get_mut("web.service").unwrap().active = "deactivating".to_owned();
        change(table.get_mut(other).unwrap());
        let found = members(ROOT, &[], &table);
        let snapshot = Snapshot { root: ROOT.to_owned(), found, table };
        are_only_exiting(&snapshot, &Vec::from_iter(snapshot.table.values()), |unit| match &*unit.id {
            "web.service" => of_web,
            ROOT => Processes::None,
            _ => of_other,
        })
    }

    #[test]
    fn exiting_processes_count_as_stopped_unless_anything_else_is_owed() {
        use Processes::{Alive, Exiting, None};
        assert!(counts("a.service", |_| {}, [Exiting, None]));
        assert!(counts("a.service", |it| it.teardown = with("ExecStop", Outcome::Irrelevant), [Exiting; 2]));
        assert!(!counts("a.service", |_| {}, [None; 2]), "systemd is about to finish");
        assert!(!counts("a.service", |_| {}, [Exiting, Alive]));
        assert!(!counts("a.service", |it| it.job = 0, [Exiting, None]), "it may be restarted");
        assert!(!counts("a.service", |it| it.active = "activating".into(), [Exiting, None]));
        assert!(!counts(
            "a.service",
            |it| it.teardown = with("ExecStop", Outcome::Unrecorded),
            [Exiting, None]
        ));
        assert!(!counts("a.mount", |it| (it.active, it.job) = ("inactive".into(), 0), [Exiting, None]));
    }
}
