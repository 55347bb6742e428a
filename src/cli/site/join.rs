//! `sitegate site join`: the site's identity for one more node.

use std::path::PathBuf;

use clap::Args;
use sitegate_config::{Configuration, DIRECTORY_DEFAULT};
use sitegate_member::daemon::init::join;

use crate::api::client::client_of;
use crate::api::place::{CONFIG_VARIABLE, Place};
use crate::cli::init::not_created;
use crate::terminal::failure::Failure;
use crate::terminal::output::print;

/// What is done to this host's files.
#[derive(Debug, Args)]
pub(crate) struct HereArgs {
    /// The directory with formation.toml and member.toml
    #[arg(long, value_name = "DIR", default_value = DIRECTORY_DEFAULT, env = CONFIG_VARIABLE, hide_env_values = true)]
    pub(super) config: PathBuf,
}

/// Asks the node that runs `sitegated` who the site is, and creates a store for this one.
///
/// # Errors
/// The configuration is invalid, nobody answers for the site, there is a store already, or it cannot be written.
pub(super) async fn run(args: &HereArgs) -> Result<(), Failure> {
    let configuration = Configuration::load(&args.config)?;
    let seat = client_of(Place::Here(configuration.local.socket.clone(), args.config.clone()));
    let identity = seat.site_identity().await?;
    let done = join(&configuration, &identity).map_err(|error| not_created(&error))?;
    print(&format!("{done}\n"))
}
