//! `sitegate postgres`: an operator's commands for a PostgreSQL pair.

use clap::Subcommand;

use super::replica::force::{self, ForceArgs};
use super::replica::requests::{self, MaintenanceArgs, ReinitArgs, RequestArgs};
use sitegate_terminal::failure::Failure;

const MAINTENANCE: &str = "\
The agents then neither start, stop nor rebuild a server. A primary that is down is not failed over, and a site in maintenance is not \
promoted. A primary still needs its lease, and still goes on alone if it loses its standby.

Examples:
  sitegate postgres maintenance db on
  sitegate postgres maintenance db off

Exit codes: 0 done, 1 refused, 3 no member answers, 4 timed out.";

const REINIT: &str = "\
The primary keeps running meanwhile. The old data stays beside the data directory until the clone has succeeded.

Example:
  sitegate postgres reinit db --site lyon --timeout 2h

Exit codes: 0 cloned, 1 refused or failed, 3 no member answers, 4 timed out.";

const RESTART: &str = "\
It restarts the standby, and then moves the ticket there, which restarts the other server. The primary stays at its new site.

Example:
  sitegate postgres restart db

Exit codes: 0 done, 1 refused or failed, 3 no member answers, 4 timed out, 7 the promotion failed.";

/// The commands of `sitegate postgres`.
#[derive(Debug, Subcommand)]
pub(crate) enum PostgresCommand {
    /// Suspend or resume the agents' management of the servers
    #[command(after_long_help = MAINTENANCE)]
    Maintenance(MaintenanceArgs),
    /// Reload the configuration of both servers
    #[command(after_long_help = "Exit codes: 0 done, 1 refused or failed, 3 no member answers, 4 timed out.")]
    Reload(RequestArgs),
    /// Restart both servers, with one move
    #[command(after_long_help = RESTART)]
    Restart(RequestArgs),
    /// Clone the standby again
    #[command(after_long_help = REINIT)]
    Reinit(ReinitArgs),
    /// Promote a standby that is not in sync, and lose what it lacks
    #[command(long_about = force::ABOUT, after_long_help = force::example("postgres"))]
    Force(ForceArgs),
}

/// # Errors
/// The command is refused, fails, or takes too long.
pub(crate) async fn run(command: &PostgresCommand) -> Result<(), Failure> {
    match command {
        PostgresCommand::Maintenance(args) => requests::maintenance(args).await,
        PostgresCommand::Reload(args) => requests::reload(args).await,
        PostgresCommand::Restart(args) => requests::restart(args).await,
        PostgresCommand::Reinit(args) => requests::reinit(args).await,
        PostgresCommand::Force(args) => force::run(args).await,
    }
}
