//! Scenarios in which a daemon or a site fails, and sometimes returns.

use rustix::process::Signal;

use super::commands::A_WHILE;
use crate::daemon::Program;
use crate::harness::{Harness, SETTLED, ScenarioResult};

/// Kills sitegated at the holder: the fence daemon stops its writer before lyon's starts.
pub(super) async fn daemon_killed(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    let failed = harness.signal("paris", Program::Sitegated, Signal::KILL)?;
    harness.failover("lyon", failed).await?;
    harness.steady("lyon", A_WHILE).await
}

/// Freezes sitegated at the holder for longer than `expire`. When it resumes, it must find that its ticket is
/// gone.
pub(super) async fn daemon_frozen(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    let failed = harness.signal("paris", Program::Sitegated, Signal::STOP)?;
    harness.timeline.note_at(failed, "paris: sitegated is frozen");
    harness.failover("lyon", failed).await?;
    harness.steady("lyon", A_WHILE).await?;
    harness.signal("paris", Program::Sitegated, Signal::CONT)?;
    harness.timeline.note("paris: sitegated resumes");
    harness.steady("lyon", SETTLED).await
}

/// Kills every process at the holder, including its writer.
pub(super) async fn site_killed(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    let failed = harness.kill_members(&["paris"]).await?;
    harness.failover("lyon", failed).await?;
    harness.steady("lyon", A_WHILE).await
}

/// As [`site_killed`], and the lost site comes back: nothing moves.
pub(super) async fn returns(harness: &mut Harness) -> ScenarioResult {
    site_killed(harness).await?;
    harness.start_member("paris")?;
    harness.ready(&["paris"]).await?;
    harness.timeline.note("paris votes again");
    harness.steady("lyon", SETTLED).await
}

/// Kills and restarts the arbitrator. The holder must keep writing.
pub(super) async fn arbitrator_down(harness: &mut Harness) -> ScenarioResult {
    harness.grant("paris").await?;
    harness.steady("paris", A_WHILE).await?;
    harness.signal("tiebreak", Program::Arbitrator, Signal::KILL)?;
    harness.steady("paris", SETTLED).await?;
    harness.start_member("tiebreak")?;
    harness.ready(&["tiebreak"]).await?;
    harness.steady("paris", SETTLED).await
}
