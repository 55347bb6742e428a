//! Daemons and machines are restarted.

use sitegate_host::clock::boot_ns;

use super::commands::A_WHILE;
use crate::directory::MEMBERS;
use crate::harness::{FAILOVER_MAX, Harness, SETTLED, ScenarioError, ScenarioResult};

/// The power fails everywhere at once, twice: a granted ticket is held again, a revoked one stays revoked.
pub(super) async fn full(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    let before = harness.newest_token();
    let failed = power_fails(harness).await?;
    harness.start_all()?;
    harness.ready(&MEMBERS).await?;
    harness.timeline.note("all members vote again");
    let tenure = harness.any_first_write(before, FAILOVER_MAX).await?;
    harness.record_failover(&tenure, failed);
    harness.steady(&tenure.site, A_WHILE).await?;

    harness.command("tiebreak", &["revoke", "db"]).await?;
    harness.nothing_runs()?;
    power_fails(harness).await?;
    harness.start_all()?;
    harness.ready(&MEMBERS).await?;
    harness.timeline.note("all members vote again");
    harness.quiet(SETTLED).await
}

/// Simulates a power cut: kills everything, and removes the runtime directories.
async fn power_fails(harness: &mut Harness) -> Result<u64, ScenarioError> {
    let at = harness.kill_members(&MEMBERS).await?;
    MEMBERS.iter().try_for_each(|member| harness.root.forget_boot(member))?;
    Ok(at)
}

/// Restarts each daemon in turn. The same process must keep writing under the same token.
pub(super) async fn rolling(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    let from = boot_ns();
    let writer = harness.writers();
    let token = harness.newest_token();
    for (member, program) in harness.daemons() {
        harness.terminate(member, program).await?;
        harness.start_member(member)?;
        harness.ready(&MEMBERS).await?;
        harness.steady("paris", A_WHILE).await?;
    }
    harness.steady("paris", SETTLED).await?;
    harness.went_on_since(from)?;
    if harness.newest_token() != token {
        return Err(ScenarioError("paris lost the ticket during the restarts".to_owned()));
    }
    if harness.writers() != writer {
        return Err(ScenarioError("the writer was restarted".to_owned()));
    }
    Ok(())
}
