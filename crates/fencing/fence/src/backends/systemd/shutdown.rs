//! Stopping gated units during the hand-over at shutdown.
//!
//! systemd stops a mount, or a unit that is ordered before the network, only after the daemons, and those
//! wait for the hand-over, which waits for that unit. So a gated unit then keeps its order among the gated
//! units, and is freed from all other ordering.

use zbus::OwnedObjectPath;

use super::manager::Manager;
use super::members::Unit;

pub(super) const HANDOVER: &str = "sitegate-handover.service";
/// A queued job, as `ListJobs` describes it: number, unit, type, state, and the paths of job and unit.
type Job = (u32, String, String, String, OwnedObjectPath, OwnedObjectPath);

/// During a hand-over, runs the queued stops of those units in `up` that wait for no other unit in `up`.
/// Errors are ignored: a unit that stays up is reported as such.
pub(super) async fn unblock(manager: &Manager<'_>, up: &[&Unit]) {
    let waiting: Vec<_> = up.iter().filter(|unit| has_waiting_stop(unit)).collect();
    if waiting.is_empty() || !manager.unit(HANDOVER).await.is_ok_and(|unit| unit.active == "deactivating") {
        return;
    }
    for unit in waiting {
        let Ok(answer) = manager.ask("GetJobBefore", &(unit.job,)).await else { continue };
        let Ok(before) = answer.body().deserialize::<Vec<Job>>() else { continue };
        if !before.iter().any(|job| up.iter().any(|other| other.id == job.1)) {
            let _ = manager.ask("StopUnit", &(&unit.id, "ignore-dependencies")).await;
        }
    }
}

/// Whether a queued stop of `unit` has yet to begin. A request that arrives just after the unit has gone down
/// queues a stop too, which waits for the same order.
fn has_waiting_stop(unit: &Unit) -> bool {
    unit.job != 0 && (unit.active == "active" || unit.is_inactive())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_of_an_inactive_unit_is_unblocked_too() {
        let waits =
            |active: &str, job| has_waiting_stop(&Unit { active: active.into(), job, ..Unit::default() });
        assert!(waits("active", 7) && waits("inactive", 7) && waits("failed", 7));
        assert!(!waits("inactive", 0) && !waits("deactivating", 7) && !waits("activating", 7));
    }
}
