//! The command line of `sitegated` and `sitegate-arbitrator`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{CommandFactory, FromArgMatches, Parser, ValueEnum};
use sitegate_config::DIRECTORY_DEFAULT;

const EXIT_CODES: &str = "\
Exit codes:
  0   stopped on request
  1   failed
  2   invalid usage or configuration
  3   no usable store
  74  the disk failed
  75  restart needed (normally done by the service manager)";

/// A daemon's command line.
#[derive(Clone, Debug, PartialEq, Eq, Parser)]
#[command(version, args_override_self = true, no_binary_name = true, after_help = EXIT_CODES)]
pub struct Arguments {
    /// Without a command, run the daemon in the foreground
    #[arg(value_name = "COMMAND")]
    pub action: Option<Action>,
    /// The directory with formation.toml and member.toml
    #[arg(short = 'c', long = "config", value_name = "DIR", default_value = DIRECTORY_DEFAULT, allow_hyphen_values = true)]
    pub directory: PathBuf,
}

/// A command that runs instead of the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Action {
    /// Create this member's identity and store, once
    Init,
    /// Check the configuration, and exit
    Check,
    /// As root, give the unit's user access to the configuration and the state; the arbitrator's unit runs
    /// this
    Prepare,
    /// Print help
    Help,
}

/// The parser of the daemon `name`, which `about` describes.
#[must_use]
pub fn command(name: &'static str, about: &'static str) -> clap::Command {
    Arguments::command().name(name).bin_name(name).about(about)
}

/// Parses the words after the program's name.
///
/// # Errors
/// The text to print, also for `--help` and `--version`.
pub fn parse(
    command: clap::Command,
    words: impl IntoIterator<Item = OsString>,
) -> Result<Arguments, clap::Error> {
    Arguments::from_arg_matches(&command.try_get_matches_from(words)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> (Option<Action>, String) {
        let arguments = parse(command("daemon", ""), line.split_whitespace().map(OsString::from)).unwrap();
        (arguments.action, arguments.directory.display().to_string())
    }

    #[test]
    fn every_spelling_is_read() {
        assert_eq!(read(""), (None, DIRECTORY_DEFAULT.into()));
        assert_eq!(read("check"), (Some(Action::Check), DIRECTORY_DEFAULT.into()));
        for line in ["-c /x init", "init --config /x", "--config=/x init", "-c /y init -c /x"] {
            assert_eq!(read(line), (Some(Action::Init), "/x".into()), "{line}");
        }
        for directory in ["init", "-x", "--help"] {
            assert_eq!(read(&format!("--config {directory}")), (None, directory.into()));
        }
    }
}
