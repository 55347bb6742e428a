//! Starts the units of a ticket.

use std::path::Path;

use tokio::time::{Instant, sleep, timeout_at};

use super::call::{Call, POLL};
use super::error::SystemdError;
use super::ledger::Ledger;
use super::manager::Manager;
use super::members::{Snapshot, Unit};
use super::skipped::{Progress, Skipped};
use super::{first_kill, ticket};

/// Writes the ticket's file, starts the unit, and waits until all units that start with it are up.
///
/// # Errors
/// Names the units that have failed, or are not up at the time limit.
pub(super) async fn start(call: &Call, tickets: &Path, until: Instant) -> Result<String, SystemdError> {
    let told = |name: &str| std::env::var(name).unwrap_or_default();
    let held = ticket::hold(tickets, &call.resource, &told("SITEGATE_TOKEN"), &told("SITEGATE_SITE"));
    held?;
    let mut ledger = Ledger::load(tickets, &call.resource)?;
    let mut unclean = ledger.open();
    let begun = async {
        let manager = Manager::connect(call).await?;
        let Snapshot { found, table, .. } = after_stops(&manager).await?;
        let is_unclean = |name: &&String| !table[*name].is_down() || table[*name].teardown.failure.is_some();
        unclean.extend(found.all.iter().filter(is_unclean).cloned());
        ledger.begin(found.all.iter().map(|name| &table[name]));
        ledger.save()?;
        // Starts that were tried without the ticket, or failed under an earlier lease, must not count against
        // StartLimitBurst=.
        for name in found.all {
            // This fails for a unit that is not loaded, which has no state to clear.
            let _ = manager.reset(&name).await;
        }
        manager.start(call.unit.as_str()).await.map(|()| manager)
    };
    let manager = timeout_at(until, begun).await.unwrap_or(Err(SystemdError::Silent))?;
    let mut why = SystemdError::Silent;
    while let Ok(snapshot) = timeout_at(until, manager.snapshot(&[])).await {
        let snapshot = snapshot?;
        snapshot.found.all.iter().for_each(|name| ledger.observe(&snapshot.table[name]));
        ledger.save()?;
        match judge(&snapshot) {
            Start::Up(units) => {
                first_kill::note(call, tickets, &snapshot);
                return Ok(format!("started {}", units.join(", ")));
            }
            Start::Failed(failed) => {
                let fresh = snapshot.found.all.iter().filter(|name| !unclean.contains(name));
                for unit in fresh.map(|name| &snapshot.table[name]) {
                    // If this fails, the stop commands have to succeed.
                    let _ = timeout_at(until, excuse(&manager, unit, &mut ledger)).await;
                }
                return Err(SystemdError::Units(vec![failed]));
            }
            Start::Coming(coming) => why = SystemdError::Units(vec![coming]),
        }
        if Instant::now() + POLL >= until {
            break;
        }
        sleep(POLL).await;
    }
    Err(why)
}

/// A fence may have ended while killed processes were still exiting. A start would cancel the stops that wait for those.
async fn after_stops(manager: &Manager<'_>) -> Result<Snapshot, SystemdError> {
    loop {
        let snapshot = manager.snapshot(&[]).await?;
        if snapshot.found.all.iter().all(|name| snapshot.table[name].active != "deactivating") {
            return Ok(snapshot);
        }
        sleep(POLL).await;
    }
}

/// A unit that failed in its first `ExecStartPre=`, usually a check of its configuration, counts as stopped.
/// Its stop commands run in case that command has done more, and may fail, because they find nothing to stop.
async fn excuse(manager: &Manager<'_>, unit: &Unit, ledger: &mut Ledger) -> Result<(), SystemdError> {
    if !(unit.is_down() && unit.teardown.failed_at_once && ledger.is_due(&unit.id, unit)) {
        return Ok(());
    }
    let mut skipped = Skipped::default();
    while skipped.run(manager, unit).await? == Progress::Running {
        sleep(POLL).await;
    }
    manager.reset(&unit.id).await?;
    ledger.conclude(&unit.id, None);
    ledger.save()
}

#[derive(Debug, PartialEq, Eq)]
enum Start {
    Up(Vec<String>),
    Coming(String),
    Failed(String),
}

/// Judges a start. The root must be up, and the units that it starts must be neither failed nor starting. A
/// service that has finished its work counts as up.
fn judge(Snapshot { root, found, table }: &Snapshot) -> Start {
    let mut units = Vec::new();
    for name in &found.all {
        let unit = &table[name];
        let is_root = name == root;
        let started = is_root || table[root].pulls.contains(name);
        match unit.active.as_str() {
            _ if unit.job != 0 => return Start::Coming(format!("{name} still has a job queued")),
            "failed" if started => {
                return Start::Failed(format!("{name} has failed: systemctl status {name} shows why"));
            }
            "inactive" if is_root => {
                return Start::Failed(format!(
                    "{name} was not started (load state: {}); it may have been stopped again, or a dependency failed: see systemctl status {name}",
                    unit.load
                ));
            }
            "active" | "reloading" | "refreshing" => units.push(name.clone()),
            _ if started && !unit.is_inactive() => {
                return Start::Coming(format!("{name} is still {} ({})", unit.active, unit.sub));
            }
            _ => {}
        }
    }
    Start::Up(units)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::super::members::{Table, Unit, members};
    use super::*;

    fn snapshot(units: &[(&str, &str, u32)]) -> Snapshot {
        let unit = |(name, active, job): &(&str, &str, u32)| {
            let unit =
                Unit { id: (*name).to_owned(), active: (*active).to_owned(), job: *job, ..Unit::default() };
            ((*name).to_owned(), unit)
        };
        let mut table: Table = units.iter().map(unit).collect();
        let all: Vec<String> = units.iter().map(|(name, ..)| (*name).to_owned()).collect();
        // The last one is bound to the target, and not started by it.
        let pulls = all[1..all.len() - 1].iter().cloned().collect();
        table.get_mut(&all[0]).unwrap().pulls = pulls;
        Snapshot { root: all[0].clone(), found: members(&all[0], &all, &table), table }
    }

    #[test]
    fn a_start_is_over_when_all_that_was_started_is_up() {
        let up =
            snapshot(&[("t.target", "active", 0), ("a.service", "active", 0), ("b.service", "failed", 0)]);
        assert_eq!(judge(&up), Start::Up(vec!["t.target".to_owned(), "a.service".to_owned()]));
        let done = snapshot(&[
            ("t.target", "active", 0),
            ("a.service", "inactive", 0),
            ("b.service", "inactive", 0),
        ]);
        assert_eq!(judge(&done), Start::Up(vec!["t.target".to_owned()]));
        for (target, service, job) in [
            ("active", "activating", 0),
            ("active", "something-new", 0),
            ("active", "inactive", 5),
            ("activating", "active", 0),
        ] {
            let coming = snapshot(&[
                ("t.target", target, 0),
                ("a.service", service, job),
                ("b.service", "inactive", 0),
            ]);
            assert_matches!(judge(&coming), Start::Coming(_), "{coming:?}");
        }
        for (target, service) in [("active", "failed"), ("inactive", "active"), ("failed", "active")] {
            let failed =
                snapshot(&[("t.target", target, 0), ("a.service", service, 0), ("b.service", "inactive", 0)]);
            assert_matches!(judge(&failed), Start::Failed(_), "{failed:?}");
        }
    }
}
