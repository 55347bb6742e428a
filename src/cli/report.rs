//! `sitegate report`.

use crate::terminal::failure::Failure;

/// `sitegate report`.
#[derive(Debug, clap::Args)]
pub(crate) struct ReportArgs {}

pub(crate) async fn run(_args: &ReportArgs) -> Result<(), Failure> {
    std::future::pending().await
}
