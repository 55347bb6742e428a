//! Whether the units that a ticket has started are still up.

use std::path::Path;

use sitegate_backend::Health;
use sitegate_backend::drivers::systemd::kind;
use tokio::time::{Instant, timeout_at};

use super::call::Call;
use super::crashes::is_in_loop;
use super::error::SystemdError;
use super::first_kill;
use super::manager::Manager;
use super::members::{Snapshot, Unit};

/// Queries the units' health, and changes no unit.
pub(super) async fn health(call: &Call, tickets: &Path, until: Instant) -> Result<Health, SystemdError> {
    let snapshot = async { Manager::connect(call).await?.snapshot(&[]).await };
    let snapshot = timeout_at(until, snapshot).await.unwrap_or(Err(SystemdError::Silent))?;
    first_kill::note(call, tickets, &snapshot);
    Ok(judge(&snapshot, |unit| is_in_loop(unit, until)))
}

/// Judges a unit's health. The named unit has to be up, and so have the units that it or a target among its
/// members starts.
fn judge(Snapshot { root, found, table }: &Snapshot, is_in_loop: impl Fn(&Unit) -> bool) -> Health {
    let starters: Vec<&String> =
        found.all.iter().filter(|name| *name == root || kind(name) == "target").collect();
    let is_started =
        |name: &&String| *name == root || starters.iter().any(|by| table[*by].pulls.contains(*name));
    let mut health = Health::Up;
    for name in found.all.iter().filter(is_started) {
        match of_unit(&table[name], name == root) {
            Health::Up if !table[name].is_inactive() && is_in_loop(&table[name]) => {
                return Health::Down(format!("{name} crashes in a loop; see `journalctl -u {name}`"));
            }
            Health::Up => {}
            down @ (Health::Down(_) | Health::Ended(_) | Health::Crashed(_)) => return down,
            changing @ Health::Changing(_) => health = changing,
        }
    }
    health
}

fn of_unit(unit: &Unit, is_root: bool) -> Health {
    let exit = unit.main_exit.as_ref().filter(|_| unit.teardown.failure.is_some());
    let exit = exit.map(|(how, status)| format!(", {how} with {status}; see `journalctl -u {}`", unit.id));
    let state = format!("{} is {} ({}){}", unit.id, unit.active, unit.sub, exit.unwrap_or_default());
    let has_succeeded =
        unit.main_exit.as_ref().is_some_and(|(how, _)| *how == "exited") && unit.teardown.failure.is_none();
    match unit.active.as_str() {
        "active" | "reloading" | "refreshing" => Health::Up,
        // The unit has asked for this restart.
        _ if unit.has_planned_exit && unit.sub.contains("auto-restart") => Health::Up,
        "deactivating" if unit.has_planned_exit => Health::Changing(state),
        // Newer versions pass through `failed-before-auto-restart`.
        "failed" if unit.sub == "failed" => Health::Ended(state),
        "failed" => Health::Down(state),
        // A worker that exits after some jobs, and is restarted by design.
        "activating" if has_succeeded && unit.sub.starts_with("auto-restart") => Health::Up,
        // The service has crashed, and waits for RestartSec= or runs its stop commands.
        "activating" if unit.sub.starts_with("auto-restart") => Health::Down(state),
        "deactivating" if unit.teardown.failure.is_some() => Health::Down(state),
        _ if !is_root && (unit.may_be_inactive || !unit.is_loaded()) => Health::Up,
        _ if unit.is_down() => Health::Down(state),
        _ => Health::Changing(state),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::super::members::{Table, members};
    use super::*;

    /// The health of a target that wants this service.
    fn with(active: &str, sub: &str, job: u32, may_be_inactive: bool) -> Health {
        let unit = |id: &str, active: &str| Unit {
            id: id.to_owned(),
            load: "loaded".to_owned(),
            active: active.to_owned(),
            ..Unit::default()
        };
        let service = Unit { sub: sub.to_owned(), job, may_be_inactive, ..unit("a.service", active) };
        let target = Unit { pulls: [service.id.clone()].into(), ..unit("t.target", "active") };
        let table: Table = [target, service].map(|unit| (unit.id.clone(), unit)).into();
        judge(
            &Snapshot { root: "t.target".to_owned(), found: members("t.target", &[], &table), table },
            |_| false,
        )
    }

    #[test]
    fn a_target_is_down_with_a_service_that_it_starts() {
        assert_eq!(
            with("failed", "failed", 0, true),
            Health::Ended("a.service is failed (failed)".to_owned())
        );
        assert_matches!(with("inactive", "dead", 0, false), Health::Down(_));
        assert_matches!(with("activating", "auto-restart", 0, false), Health::Down(_));
    }

    #[test]
    fn only_a_failed_exit_before_a_restart_is_an_outage() {
        let mut unit = Unit {
            id: "a.service".to_owned(),
            active: "activating".to_owned(),
            sub: "auto-restart".to_owned(),
            main_exit: Some(("exited", "0".to_owned())),
            ..Unit::default()
        };
        assert_eq!(of_unit(&unit, true), Health::Up);
        unit.main_exit = Some(("exited", "3".to_owned()));
        unit.teardown.failure = Some("exit-code".to_owned());
        let text = "a.service is activating (auto-restart), exited with 3; see `journalctl -u a.service`";
        assert_eq!(of_unit(&unit, true), Health::Down(text.to_owned()));
    }

    #[test]
    fn a_reload_a_restart_and_a_finished_job_are_no_outage() {
        assert_eq!(with("reloading", "reload", 7, false), Health::Up);
        assert_eq!(with("inactive", "dead", 0, true), Health::Up);
        for (active, sub) in [("deactivating", "stop"), ("inactive", "dead"), ("activating", "start")] {
            assert_matches!(with(active, sub, 7, false), Health::Changing(_), "{active}");
        }
    }
}
