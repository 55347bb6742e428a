//! Inspects a unit and its members without changing anything.

use std::collections::BTreeMap;
use std::path::Path;

use sitegate_backend::Review;
use sitegate_backend::drivers::systemd::kind;
use sitegate_fence_client::status::Found;
use tokio::time::{Instant, sleep, timeout_at};

use super::call::{Call, POLL};
use super::error::SystemdError;
use super::exiting::{Processes, are_only_exiting};
use super::groups::populated;
use super::ledger::Ledger;
use super::manager::Manager;
use super::members::{Snapshot, Unit};
use super::{defects, skipped};
use crate::backends::engine::Containers;

/// Describes the units that run or are about to, if there are any.
///
/// # Errors
/// If the units' state cannot be determined.
pub(super) async fn running(
    call: &Call,
    tickets: &Path,
    until: Instant,
) -> Result<Option<String>, SystemdError> {
    let mut ledger = Ledger::load(tickets, &call.resource)?;
    let snapshot = settled(call, &ledger, until).await?;
    let Snapshot { found, table, .. } = &snapshot;
    let units = Vec::from_iter(workload(&snapshot));
    let are_exiting = are_only_exiting(&snapshot, &units, |unit| Processes::of(unit, [&unit.cgroup]));
    for unit in units {
        if !are_exiting && runs(unit)? {
            return Ok(Some(format!("{} is {} ({})", unit.id, unit.active, unit.sub)));
        }
    }
    let mut unknown = defects::unknown(&snapshot, ledger.has_workload());
    let skipped = found.skipped.iter().map(|name| &table[name]).filter(|unit| !unit.is_down());
    unknown.extend(skipped.map(defects::skipped));
    unknown.extend(unproven(&snapshot, &mut ledger, false));
    if unknown.is_empty() { Ok(None) } else { Err(SystemdError::Units(unknown)) }
}

/// Waits for up to three quarters of the limit while all running units are stopping. A shutdown stops units
/// by itself, and one that ends just after the receipt must not cause a reset.
async fn settled(call: &Call, ledger: &Ledger, until: Instant) -> Result<Snapshot, SystemdError> {
    let patience = Instant::now() + call.within * 3 / 4;
    loop {
        let snapshot = snapshot(call, ledger, until).await?;
        let up: Vec<&Unit> = workload(&snapshot).filter(|unit| !unit.is_down()).collect();
        if up.is_empty() || !up.iter().all(|unit| unit.is_leaving()) || Instant::now() >= patience {
            return Ok(snapshot);
        }
        sleep(POLL).await;
    }
}

/// The units that count as running. A target that was pulled in stays active after `systemctl stop`, and runs
/// nothing.
fn workload(Snapshot { root, found, table }: &Snapshot) -> impl Iterator<Item = &Unit> {
    found.all.iter().filter(move |name| *name == root || kind(name) != "target").map(|name| &table[name])
}

fn runs(unit: &Unit) -> Result<bool, SystemdError> {
    Ok(!unit.is_down() || !unit.cgroup.is_empty() && populated(&unit.cgroup)?)
}

/// The units that are down without proof. `in_a_fence`: without those whose skipped stop commands a fence
/// would run.
fn unproven(Snapshot { found, table, .. }: &Snapshot, ledger: &mut Ledger, in_a_fence: bool) -> Vec<String> {
    let counts =
        |name: &&String| table[*name].is_down() && !(in_a_fence && ledger.is_due(name, &table[*name]));
    let down: Vec<&String> = found.all.iter().filter(counts).collect();
    down.into_iter()
        .filter_map(|name| ledger.settle(name, &table[name]).err())
        .map(|error| error.to_string())
        .collect()
}

/// The predicted result of a fence in the current state.
#[derive(Debug)]
pub(super) struct Forecast {
    snapshot: Snapshot,
    /// Why the fence would fail.
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The units whose crash may make it fail, each with its warning.
    pub(super) fragile: BTreeMap<String, String>,
}

impl Forecast {
    /// The warnings that hold even if no level fences the unit.
    pub(super) fn of_starts(&self) -> Vec<String> {
        defects::of_starts(&self.snapshot)
    }

    /// The units whose containers the fence would miss, each with its warning.
    pub(super) fn unproven(&self) -> impl Iterator<Item = (&str, String)> {
        defects::of_containers(&self.snapshot)
    }
}

/// Predicts the result of a fence.
///
/// # Errors
/// If systemd or the ledger cannot be read.
pub(super) async fn forecast(call: &Call, tickets: &Path, until: Instant) -> Result<Forecast, SystemdError> {
    let mut ledger = Ledger::load(tickets, &call.resource)?;
    let snapshot = snapshot(call, &ledger, until).await?;
    let mut errors = defects::errors(&snapshot);
    let mut warnings = defects::warnings(&snapshot);
    let is_fragile = |name: &String| Some((name.clone(), defects::fails_after_crash(&snapshot.table[name])?));
    let mut fragile: BTreeMap<String, String> = snapshot.found.all.iter().filter_map(is_fragile).collect();
    for (unit, why) in timeout_at(until, irreproducible(call, &snapshot, &ledger))
        .await
        .unwrap_or(Err(SystemdError::Silent))?
    {
        if unit.is_down() && ledger.is_due(&unit.id, unit) {
            errors.push(format!("{} has failed, systemd skipped its ExecStop=, and {why}", unit.id));
        } else if unit.containers < Containers::Unproven {
            let warning = defects::irreproducible(unit, &why);
            fragile.insert(unit.id.clone(), warning.clone());
            warnings.push(warning);
        }
    }
    errors.extend(unproven(&snapshot, &mut ledger, true));
    errors.extend(snapshot.table.values().find_map(|unit| runs(unit).err()).map(|error| error.to_string()));
    let outsiders = call
        .kill_is_enough
        .iter()
        .filter(|unit| !snapshot.found.all.iter().any(|name| name == unit.as_str()))
        .filter(|unit| !defects::own_mounts(&snapshot).any(|mount| mount.id == unit.as_str()));
    warnings.extend(
        outsiders
            .map(|unit| format!("`kill-is-enough` lists {unit}, which does not belong to {}", call.unit)),
    );
    Ok(Forecast { snapshot, errors, warnings, fragile })
}

/// The services whose stop commands a fence may have to run and could not, each with the reason.
async fn irreproducible<'a>(
    call: &Call,
    Snapshot { found, table, .. }: &'a Snapshot,
    ledger: &Ledger,
) -> Result<Vec<(&'a Unit, String)>, SystemdError> {
    let may_be_due = |unit: &&Unit| {
        unit.teardown.depends_on_skippable() || unit.is_down() && ledger.is_due(&unit.id, unit)
    };
    let manager = Manager::connect(call).await?;
    let mut all = Vec::new();
    for unit in found.all.iter().map(|name| &table[name]).filter(may_be_due) {
        all.extend(
            skipped::reproducible(&manager.properties(&unit.id).await?)
                .err()
                .map(|why| (unit, why.to_string())),
        );
    }
    Ok(all)
}

/// Describes the units that a fence would stop and kill, or why it would fail or prove too little.
///
/// # Errors
/// If systemd or the ledger cannot be read.
pub(super) async fn test(call: &Call, tickets: &Path, until: Instant) -> Result<Review, SystemdError> {
    let forecast = forecast(call, tickets, until).await?;
    let unproven = forecast.unproven().next().map(|(_, warning)| warning);
    let Forecast { snapshot: Snapshot { found, table, .. }, errors, warnings, fragile } = forecast;
    if !errors.is_empty() {
        return Ok(Found::Failed { why: errors.join("; ") }.into());
    }
    if let Some(what) = unproven {
        return Ok(Found::Untested { what }.into());
    }
    let mut phrases = vec![format!("would stop and kill {}", found.all.join(", "))];
    let awaited: Vec<&str> =
        found.all.iter().filter(|name| table[*name].teardown.is_needed()).map(String::as_str).collect();
    if !awaited.is_empty() {
        phrases.push(format!("the stop commands of {} must succeed within the limit", awaited.join(", ")));
    }
    phrases.extend(warnings.iter().map(|warning| format!("WARNING: {warning}")));
    Ok(Review { fragile: fragile.into_values().next(), ..Found::Ready { what: phrases.join("; ") }.into() })
}

async fn snapshot(call: &Call, ledger: &Ledger, until: Instant) -> Result<Snapshot, SystemdError> {
    let snapshot = async {
        let manager = Manager::connect(call).await?;
        manager.check_groups().await?;
        manager.snapshot(&ledger.open()).await
    };
    timeout_at(until, snapshot).await.unwrap_or(Err(SystemdError::Silent))
}
