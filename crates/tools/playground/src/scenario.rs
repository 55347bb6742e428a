//! The failure scenarios and their assertions. Each runs in its own formation.

use clap::ValueEnum;

use crate::directory::Hooks;
use crate::harness::{Harness, ScenarioResult};
use crate::results::Results;
use crate::timeline::Timeline;
use sitegate_terminal::failure::Failure;

mod commands;
mod disk;
mod fencing;
mod loss;
mod restart;

/// A failure scenario. `docs/cli.md` describes each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// A grant: the site's process writes, and no other.
    Grant,
    /// A revoke: once it returns, nothing runs, and nothing starts again.
    Revoke,
    /// A move: the old process is gone before the new one writes.
    Move,
    /// Grant the ticket to one site and then to the other, with booth's commands.
    AsBooth,
    /// Only sitegated is killed at the holder.
    DaemonKilled,
    /// sitegated is frozen for longer than the lease, and then resumes.
    DaemonFrozen,
    /// All processes of the holder are killed.
    SiteKilled,
    /// The lost site comes back.
    Returns,
    /// The arbitrator is killed.
    ArbitratorDown,
    /// The first level of the fence plan fails.
    FenceFails,
    /// A start hook hangs, and sitegated is killed.
    StartHangs,
    /// Everything is killed at once and started again.
    FullRestart,
    /// Each daemon is restarted in turn.
    RollingRestart,
    /// A site's state is deleted.
    WipedDisk,
}

impl Scenario {
    /// The name on the command line.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    const fn hooks(self) -> Hooks {
        match self {
            Self::FenceFails => Hooks::FenceFails,
            Self::StartHangs => Hooks::StartHangs(fencing::HANG),
            _ => Hooks::Plain,
        }
    }

    async fn play(self, harness: &mut Harness) -> ScenarioResult {
        match self {
            Self::Grant => commands::grant(harness).await,
            Self::Revoke => commands::revoke(harness).await,
            Self::Move => commands::move_away(harness).await,
            Self::AsBooth => commands::as_booth(harness).await,
            Self::DaemonKilled => loss::daemon_killed(harness).await,
            Self::DaemonFrozen => loss::daemon_frozen(harness).await,
            Self::SiteKilled => loss::site_killed(harness).await,
            Self::Returns => loss::returns(harness).await,
            Self::ArbitratorDown => loss::arbitrator_down(harness).await,
            Self::FenceFails => fencing::fence_fails(harness).await,
            Self::StartHangs => fencing::start_hangs(harness).await,
            Self::FullRestart => restart::full(harness).await,
            Self::RollingRestart => restart::rolling(harness).await,
            Self::WipedDisk => disk::wiped(harness).await,
        }
    }
}

/// Runs and checks a scenario, and leaves nothing running.
///
/// # Errors
/// The scenario could not be run, because a file could not be written or a program is missing.
pub(crate) async fn perform(scenario: Scenario, keep: bool, timeline: Timeline) -> Result<Results, Failure> {
    let mut harness = Harness::new(scenario.hooks(), timeline)?;
    let played = match harness.begin().await {
        Ok(()) => scenario.play(&mut harness).await,
        error => error,
    };
    let mut report = harness.judge(&scenario.name(), played);
    let cleared = harness.clear().await;
    report.add_journals(&harness.root.journals());
    if keep || !report.ok {
        let directory = harness.root.keep();
        harness.timeline.say(&format!("  kept: {}\n", directory.display()));
    }
    cleared.map_err(|error| Failure::machine("stop the playground's processes", &error))?;
    Ok(report)
}
