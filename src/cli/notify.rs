//! `sitegate notify`.

use crate::terminal::failure::Failure;

/// `sitegate notify`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum NotifyCommand {
    /// Send a test notification
    Test,
}

pub(crate) async fn run(_args: &NotifyCommand) -> Result<(), Failure> {
    std::future::pending().await
}
