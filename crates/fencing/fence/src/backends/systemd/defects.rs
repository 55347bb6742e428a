//! The defects of a ticket's units: errors that make the level fail, and warnings.

use sitegate_backend::drivers::systemd::{is_special, kind};

use super::members::{Snapshot, Unit};
use crate::backends::engine::Containers;

const IF_ENOUGH: &str = "if killing its processes is enough, list it in the level's `kill-is-enough`";

/// Why stopping the units that were found proves nothing. `has_started`: the ticket is known to have started
/// a unit, which systemd may have unloaded since.
pub(super) fn unknown(Snapshot { root, found, table }: &Snapshot, has_started: bool) -> Vec<String> {
    let unit = &table[root];
    if !unit.is_loaded() {
        let hint = if unit.load == "masked" {
            "unmask it"
        } else if root.starts_with("sitegate-ticket@") {
            "install sitegate-ticket@.target in /etc/systemd/system, then run systemctl daemon-reload"
        } else {
            "correct its name in fenced.toml, or install it"
        };
        return vec![format!("systemd has no usable unit {root} ({}): {hint}", unit.load)];
    }
    let broken = joined(root, found.all.iter().map(|name| &table[name]), unit)
        .filter(|unit| !unit.is_loaded() && unit.load != "masked");
    let mut unknown: Vec<String> = broken
        .map(|Unit { id, load, .. }| {
            format!("{root} starts {id}, which systemd cannot load ({load}): correct the name, or remove the dependency")
        })
        .collect();
    if !has_started && !found.all.iter().any(|name| kind(name) != "target" && table[name].is_loaded()) {
        unknown.push(format!(
            "no unit belongs to {root}: correct its name, or run systemctl add-wants {root} UNIT"
        ));
    }
    unknown
}

/// The units that the root starts, if it is a target. Services often want units that are not installed.
fn joined<'a>(
    name: &'a str,
    units: impl Iterator<Item = &'a Unit>,
    root: &'a Unit,
) -> impl Iterator<Item = &'a Unit> {
    units.filter(move |unit| kind(name) == "target" && root.pulls.contains(&unit.id))
}

/// The message that a unit is tied to the ticket, but that the level does not stop it.
pub(super) fn skipped(unit: &Unit) -> String {
    let by: Vec<&str> = unit.pulled_by.iter().map(String::as_str).collect();
    format!(
        "{} is tied to the ticket but shared with the rest of the machine (started by {}), so the level does not stop it: \
         let only the ticket start it, or remove the dependency",
        unit.id,
        by.join(", ")
    )
}

/// Why a fence of the running units would fail.
pub(super) fn errors(snapshot @ Snapshot { found, table, .. }: &Snapshot) -> Vec<String> {
    let lazy = found.all.iter().filter(|name| table[*name].teardown.detaches).map(|name| {
        format!(
            "{name} is unmounted lazily, which does not stop writes to it: use a mount without LazyUnmount= or an automount; \
             if only the ticket's units use it, list it in the level's `kill-is-enough`"
        )
    });
    let skipped = found.skipped.iter().map(|name| skipped(&table[name]));
    unknown(snapshot, false).into_iter().chain(skipped).chain(lazy).collect()
}

/// Warnings about settings that may let a unit run without its ticket, or keep it from starting.
pub(super) fn of_starts(snapshot @ Snapshot { root, found, table }: &Snapshot) -> Vec<String> {
    let otherwise = found.started_otherwise(table).into_iter().map(|(unit, by)| {
        let by = by.join(", ");
        format!("{unit} is started by {by} too, so it can run without its ticket, for example at boot: run systemctl disable on it")
    });
    let units = found.all.iter().map(|name| &table[name]);
    let masked = joined(root, units, &table[root]).filter(|unit| unit.load == "masked");
    let masked = masked.map(|unit| format!("{} is masked, so the ticket does not start it", unit.id));
    otherwise.chain(masked).chain(of_containers(snapshot).map(|(_, warning)| warning)).collect()
}

/// The units whose containers are not proven stopped with them, each with its warning.
pub(super) fn of_containers(
    Snapshot { found, table, .. }: &Snapshot,
) -> impl Iterator<Item = (&str, String)> {
    found.all.iter().filter_map(|name| Some((name.as_str(), table[name].containers.warning(name)?)))
}

/// The warnings of [`of_starts`], and those about settings that may make the level fail.
pub(super) fn warnings(snapshot @ Snapshot { root, found, table }: &Snapshot) -> Vec<String> {
    let mounts = own_mounts(snapshot).filter(|mount| !mount.teardown.kill_is_enough).map(|Unit { id, .. }| {
        format!(
            "{root} mounts {id}, which stays mounted when the ticket leaves, so a shared disk would be mounted at two sites: \
             if it is shared, add PartOf={root} to the [Unit] section of {id}; if it is local, list it in the level's `kill-is-enough`"
        )
    });
    let of_services = found.all.iter().flat_map(|name| of_service(&table[name]));
    of_starts(snapshot).into_iter().chain(mounts).chain(of_services).collect()
}

/// The mounts that only the ticket's units require, but that are not members of the ticket.
pub(super) fn own_mounts(Snapshot { found, table, .. }: &Snapshot) -> impl Iterator<Item = &Unit> {
    let is_own = |unit: &&Unit| {
        // The mount's own `pulled_by` is not enough: it lacks the members that systemd has unloaded since.
        found.all.iter().any(|name| table[name].pulls.contains(&unit.id))
            && unit.pulled_by.iter().all(|by| found.all.contains(by) || kind(by) == "mount")
    };
    let others = table.values().filter(|unit| !found.all.contains(&unit.id) && !is_special(&unit.id));
    others
        .filter(|unit| kind(&unit.id) == "mount" && unit.id != "tmp.mount" && unit.is_loaded())
        .filter(is_own)
}

/// The warning for a service whose skipped stop commands cannot be run, for the reason `why`.
pub(super) fn irreproducible(Unit { id, .. }: &Unit, why: &str) -> String {
    format!(
        "if {id} crashes or fails to start, systemd skips its ExecStop=, and {why}; the level then fails, and a `reboot` level resets \
         this host: move the command to ExecStopPost=, which systemd always runs; or, {IF_ENOUGH}"
    )
}

/// The warning for a service whose stop command may fail after a crash.
pub(super) fn fails_after_crash(Unit { id, teardown, containers, .. }: &Unit) -> Option<String> {
    let may_fail = kind(id) == "service" && teardown.depends_on_skippable() && !teardown.remains;
    let cure = match containers {
        Containers::Unproven | Containers::UnprovenProject => return None,
        Containers::Removed => "remove it, since ExecStopPost= ends the container".to_owned(),
        _ => format!("make that command succeed when nothing is left to stop; or, {IF_ENOUGH}"),
    };
    may_fail.then(|| {
        format!(
            "if {id} crashes and its ExecStop= fails without the main process, the level fails, and a `reboot` level resets this host: \
             {cure}"
        )
    })
}

fn of_service(unit @ Unit { id, teardown, .. }: &Unit) -> Vec<String> {
    let mut warnings = Vec::new();
    if kind(id) != "service" {
        return warnings;
    }
    warnings.extend(fails_after_crash(unit));
    if unit.containers != Containers::None {
        return warnings;
    }
    if teardown.remains && teardown.commands.is_empty() {
        warnings.push(format!(
            "{id} has RemainAfterExit=yes and no ExecStop=, so nothing undoes what it sets up: add one; {IF_ENOUGH}"
        ));
    }
    if teardown.forgets_failure && teardown.is_needed() {
        warnings.push(format!(
            "{id} has CollectMode=inactive-or-failed, so the level fails if somebody else has stopped it: remove the setting"
        ));
    }
    if let Some(mode) = teardown.weak_kill_mode.as_ref().filter(|_| teardown.commands.is_empty()) {
        warnings.push(format!(
            "{id} has KillMode={mode} and no ExecStop=: the level kills its control group, but nothing that it has started \
             elsewhere, such as a container; {IF_ENOUGH}"
        ));
    }
    warnings
}

#[cfg(test)]
mod tests;
