//! `sitegate init`: creates the identity and store of this host's member, once.

use std::path::PathBuf;

use clap::Args;
use sitegate_config::{Configuration, DIRECTORY_DEFAULT};
use sitegate_host::causes::with_causes;
use sitegate_member::daemon::init::{InitError, init_once};
use sitegate_member::store::CreateError;

use sitegate_setup::environment::CONFIG_VARIABLE;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::print;

/// `sitegate init`.
#[derive(Debug, Args)]
pub(crate) struct InitArgs {
    /// The directory with formation.toml and member.toml
    #[arg(long, value_name = "DIR", default_value = DIRECTORY_DEFAULT, env = CONFIG_VARIABLE, hide_env_values = true)]
    config: PathBuf,
}

/// Creates the identity and store of the member that the configuration is for.
///
/// # Errors
/// The configuration is invalid, there is a damaged store or another member's, or it cannot be written.
pub(crate) fn run(args: &InitArgs) -> Result<(), Failure> {
    let configuration = Configuration::load(&args.config)?;
    sitegate_setup::roll::create_for_new_member(&args.config, &configuration)?;
    let done = init_once(&configuration).map_err(|error| not_created(&error))?;
    print(&format!("{done}\n"))
}

/// The failure for a store that could not be created, also on a further node of a site.
pub(crate) fn not_created(error: &InitError) -> Failure {
    match error {
        InitError::Create(CreateError::Exists(_)) => Failure::new(Exit::Refused, with_causes(error)).hint(
            "the store is damaged or belongs to another member; the daemon's log shows which. Before you delete the store, read \"Lost disks\" in \
             docs/operations.md",
        ),
        InitError::NoIdentity => Failure::new(Exit::Failed, with_causes(error))
            .hint("the active node may run another version of sitegated; upgrade the active node first"),
        _ => Failure::new(Exit::Failed, with_causes(error))
            .hint("the state directory must be writable, and no daemon may be using it"),
    }
}
