//! `sitegate dashboard`.

use crate::terminal::failure::Failure;

/// `sitegate dashboard`.
#[derive(Debug, clap::Args)]
pub(crate) struct DashboardArgs {}

pub(crate) async fn run(_args: &DashboardArgs) -> Result<(), Failure> {
    std::future::pending().await
}
