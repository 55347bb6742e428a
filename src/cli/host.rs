//! Commands about this host: `check`.

use std::path::PathBuf;

use clap::Args;
use sitegate_config::DIRECTORY_DEFAULT;

use sitegate_setup::environment::CONFIG_VARIABLE;
use sitegate_setup::workload::check_on_host;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

/// `sitegate check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// The directory with formation.toml, member.toml and fenced.toml, or one such file
    #[arg(value_name = "PATH", default_value = DIRECTORY_DEFAULT, env = CONFIG_VARIABLE, hide_env_values = true)]
    directory: PathBuf,
    /// Print the results as JSON
    #[arg(long)]
    json: bool,
}

/// Checks a configuration, and shows the effect of its timers.
///
/// # Errors
/// The configuration cannot be loaded, or would break a guarantee.
pub(crate) fn check(args: &CheckArgs) -> Result<(), Failure> {
    let checked = check_on_host(&args.directory)?;
    if args.json {
        print_json(&checked)?;
    } else {
        print(&checked.to_string())?;
    }
    match checked.problems.len() {
        0 => Ok(()),
        1 => Err(Failure::new(Exit::Configuration, "the configuration has a problem, see above")),
        n => Err(Failure::new(Exit::Configuration, format!("the configuration has {n} problems, see above"))),
    }
}
