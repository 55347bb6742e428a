//! `sitegate site join`: gives one more node the site's identity.

use std::path::PathBuf;

use clap::Args;
use sitegate_config::{Configuration, DIRECTORY_DEFAULT};
use sitegate_member::daemon::init::join;

use crate::api::client::client_of;
use crate::api::place::Place;
use crate::cli::init::not_created;
use sitegate_setup::environment::CONFIG_VARIABLE;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

/// The arguments of commands that work on this host's files.
#[derive(Debug, Args)]
pub(crate) struct HereArgs {
    /// The directory with formation.toml and member.toml
    #[arg(long, value_name = "DIR", default_value = DIRECTORY_DEFAULT, env = CONFIG_VARIABLE, hide_env_values = true)]
    pub(super) config: PathBuf,
}

/// Fetches the site's identity from the node that runs `sitegated`, and creates a store for this node.
///
/// # Errors
/// The configuration is invalid, no node answers for the site, a store exists already, or writing fails.
pub(super) async fn run(args: &HereArgs) -> Result<(), Failure> {
    let configuration = Configuration::load(&args.config)?;
    let seat = client_of(Place::Here(configuration.local.socket.clone(), args.config.clone()));
    let identity = seat.site_identity().await?;
    let done = join(&configuration, &identity).map_err(|error| not_created(&error))?;
    print(&format!("{done}\n"))
}
