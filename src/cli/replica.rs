//! `sitegate replica`: an operator's commands for a pair that a recipe runs. `sitegate postgres` shares them.

use clap::Subcommand;

use sitegate_terminal::failure::Failure;

pub(super) mod force;
pub(super) mod requests;

const REINIT: &str = "\
The primary keeps running meanwhile. The standby's old data is kept beside its directory until you delete it.

Example:
  sitegate replica reinit db --site lyon --timeout 2h

Exit codes: 0 copied, 1 refused or failed, 3 no member answers, 4 timed out.";

/// The commands of `sitegate replica`.
#[derive(Debug, Subcommand)]
pub(crate) enum ReplicaCommand {
    /// Replace the standby's data with a copy of the primary's
    #[command(after_long_help = REINIT)]
    Reinit(requests::ReinitArgs),
    /// Bring back the kept files that the primary lacks
    Restore(requests::RequestArgs),
    /// Promote a standby that is not in sync, and lose what it lacks
    #[command(long_about = force::ABOUT, after_long_help = force::example("replica"))]
    Force(force::ForceArgs),
}

/// # Errors
/// The command is refused, fails, or takes too long.
pub(crate) async fn run(command: &ReplicaCommand) -> Result<(), Failure> {
    match command {
        ReplicaCommand::Reinit(args) => requests::reinit(args).await,
        ReplicaCommand::Restore(args) => requests::restore(args).await,
        ReplicaCommand::Force(args) => force::run(args).await,
    }
}
