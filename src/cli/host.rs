//! Commands about this host: `check`.

use std::path::PathBuf;

use clap::Args;
use sitegate_config::DIRECTORY_DEFAULT;

use crate::api::place::CONFIG_VARIABLE;
use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;
use crate::terminal::output::{print, print_json};
use crate::workload::check_on_host;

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
