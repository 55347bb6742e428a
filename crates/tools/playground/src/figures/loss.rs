//! Failovers: all processes of the holder are killed at any moment between two heartbeats.

use std::time::Duration;

use sitegate_api::Command;
use sitegate_config::ClockDrift;
use sitegate_config::timing::guard;
use sitegate_host::clock::{boot_ns, duration_ns};

use super::distribution::{Figure, ms};
use super::requests::{any_phase, give, request};
use crate::directory::{ACQUIRE_AFTER, EXPIRE};
use crate::harness::{FAILOVER_MAX, Harness, ScenarioError};

/// The limit from a grant to the first write.
const WRITE_MAX: Duration = Duration::from_secs(5);

/// Kills paris a number of times, and brings it back each time.
pub(super) async fn measure(harness: &mut Harness, runs: u16) -> Result<Vec<Figure>, ScenarioError> {
    harness.begin().await?;
    let mut in_all = Vec::new();
    let mut beyond = Vec::new();
    let mut after_guards = Vec::new();
    for _ in 0..runs {
        let before = harness.newest_token();
        give(harness, "lyon", &request(Command::Grant, "db", Some("paris"))).await?;
        let tenure = harness.first_write("paris", before, WRITE_MAX).await?;
        any_phase().await?;
        let killed_ns = harness.kill_members(&["paris"]).await?;
        let guarded_ns = guarded_until(harness).await?;
        let taken = harness.first_write("lyon", tenure.token, FAILOVER_MAX).await?;
        in_all.push(ms(killed_ns, taken.first_ns));
        beyond.push(ms(killed_ns + wait_ns(), taken.first_ns));
        after_guards.push(ms(guarded_ns, taken.first_ns));
        harness.start_member("paris")?;
        harness.ready(&["paris"]).await?;
        give(harness, "lyon", &request(Command::Revoke, "db", None)).await?;
    }
    Ok(vec![
        Figure::new("failover: kill to first write elsewhere", "ms", in_all),
        Figure::new("failover: the same less (E+A)(1+rho)/(1-rho)", "ms", beyond),
        Figure::new("failover: end of the last guard to first write", "ms", after_guards),
    ])
}

/// The longest that the others may have to wait: `(E+A)(1+ρ)/(1−ρ)`, in ns.
fn wait_ns() -> u64 {
    let drift = ClockDrift::DEFAULT;
    duration_ns(drift.before_shortening(guard(EXPIRE, ACQUIRE_AFTER, drift)))
}

/// When the last survivor stops waiting for the lease, on `CLOCK_BOOTTIME`.
async fn guarded_until(harness: &Harness) -> Result<u64, ScenarioError> {
    let mut last = 0;
    for member in ["lyon", "tiebreak"] {
        let status = harness.status(member).await?;
        let left_ms = status.tickets.first().and_then(|ticket| ticket.guard_remaining_ms);
        let left_ms = left_ms
            .ok_or_else(|| ScenarioError(format!("{member} is not waiting for any lease to expire")))?;
        last = last.max(boot_ns() + left_ms * 1_000_000);
    }
    Ok(last)
}
