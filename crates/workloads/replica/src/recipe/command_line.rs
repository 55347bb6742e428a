//! The command line of `sitegate-replica`.

use std::io;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, ValueEnum};
use sitegate_backend::drivers::postgres::parse_data_dir;
use sitegate_backend::drivers::replica::{BuiltIn, PROGRAM, Replica};
use sitegate_backend::report_by;
use sitegate_config::DIRECTORY_DEFAULT;
use sitegate_host::diagnostic::Period;
use sitegate_host::text::one_line;
use sitegate_host::{errln, outln, process};
use tokio::time::timeout_at;

use super::server::{Instance, Server};
use super::throttle::throttle;
use super::verbs::CANNOT;
use super::{hooks, mariadb};
use crate::error::{Error, Result};
use crate::processes::DirectoryId;
use crate::program::{self, Answer};

/// The command for which an ssh key's forced `send` only echoes this word.
pub const PROBE: &str = "sitegate-probe";
const REQUEST_BYTES_MAX: usize = 1024;

const AFTER_HELP: &str = "\
The fence daemon also runs this program to promote, demote and fence the primary. See docs/recipes.md.

Exit codes: 0 success, 1 failure, 2 invalid arguments.";

/// Runs a standby by a recipe, and keeps it ready to take over with a ticket
#[derive(Debug, Parser)]
#[command(name = PROGRAM, bin_name = PROGRAM, version, after_help = AFTER_HELP)]
#[command(disable_help_subcommand = true)]
enum Arguments {
    /// Run the agent for every `replica` level in fenced.toml (sitegate-replica.service)
    Agent {
        /// The directory with the configuration
        #[arg(short, long, value_name = "PATH", default_value = DIRECTORY_DEFAULT)]
        config: PathBuf,
    },
    /// Exit with 0 if this site could become primary; the `before-acquire` check
    Ready {
        /// The directory of the data
        #[arg(value_name = "DIR", value_parser = parse_data_dir)]
        directory: PathBuf,
    },
    /// Write a copy for the other site to standard output; the forced command of its ssh key
    Send {
        /// The directory of the data
        #[arg(value_name = "DIR", value_parser = parse_data_dir)]
        directory: PathBuf,
    },
    /// For recipes: print the ids of the processes that work in a directory
    Processes {
        /// Kill them instead, and wait until none can act
        #[arg(long)]
        kill: bool,
        /// Their working directory
        #[arg(value_name = "DIR")]
        directory: PathBuf,
        /// The names of the server's programs
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    /// Called by the recipe `snapshots`, because not every `mv` replaces a link to a directory
    #[command(hide = true)]
    Rename { from: PathBuf, to: PathBuf },
    /// Called by the recipe `snapshots`: copies standard input to standard output at so many bytes a second
    #[command(hide = true)]
    Throttle { rate: NonZeroU64 },
    /// A verb of the recipe `files`
    #[command(hide = true)]
    Files { verb: String, arguments: Vec<String> },
    /// Called by the recipe `mariadb`
    #[command(hide = true, subcommand)]
    Mariadb(mariadb::Helper),
    /// Called by the back end in `sitegate_backend::drivers::replica`
    #[command(hide = true)]
    Hook {
        hook: Hook,
        /// The level, as JSON
        level: String,
        #[arg(long)]
        within: Period,
        #[arg(long, env = "SITEGATE_TOKEN")]
        token: u64,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Hook {
    Start,
    CatchUp,
    Stop,
    Status,
    Monitor,
    Fence,
    Test,
    Facts,
}

/// Runs the program. `version` is for `--version`.
pub fn main(version: &'static str) -> ExitCode {
    let matches = Arguments::command().version(version).get_matches();
    let arguments = Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // It needs no more rights than its directories do.
    if let Arguments::Files { verb, arguments } = &arguments {
        return files(verb, arguments);
    }
    program::answer(PROGRAM, async {
        match arguments {
            Arguments::Files { .. } => unreachable!("see above"),
            Arguments::Agent { config } => program::agent::<Instance>(&config).await,
            Arguments::Ready { directory } => {
                hooks::ready(&Instance::published(&directory)?).await.map(Answer::Yes)
            }
            Arguments::Mariadb(helper) => helper.run().map(|()| Answer::Yes(String::new())),
            Arguments::Rename { from, to } => std::fs::rename(&from, to)
                .map(|()| Answer::Yes(String::new()))
                .map_err(Error::file("rename", &from)),
            Arguments::Throttle { rate } => {
                throttle(io::stdin().lock(), io::stdout().lock(), rate, std::thread::sleep)
                    .map(|()| Answer::Yes(String::new()))
                    .map_err(|error| Error::Blocked(format!("cannot pass the stream on: {error}")))
            }
            Arguments::Send { directory } => {
                send(&directory, &std::env::var("SSH_ORIGINAL_COMMAND").unwrap_or_default())
                    .await
                    .map(Answer::Yes)
            }
            Arguments::Processes { kill, directory, names } => {
                processes(&directory, &names, kill).await.map(Answer::Yes)
            }
            Arguments::Hook { hook, level, within, token } => {
                let late = |_| Error::Blocked(format!("the recipe took longer than {within}"));
                timeout_at(report_by(within.get()), hook.run(&level, within, token)).await.map_err(late)?
            }
        }
    })
}

fn files(verb: &str, arguments: &[String]) -> ExitCode {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    match sitegate_files::run(
        verb,
        &Vec::from_iter(arguments.iter().map(String::as_str)),
        variables.collect(),
    ) {
        Ok(output) => {
            output.lines().for_each(|line| outln!("{line}"));
            ExitCode::SUCCESS
        }
        Err(sitegate_files::Error::Cannot) => CANNOT.into(),
        Err(error) => {
            errln!("{}", one_line(error.to_string().trim()));
            ExitCode::FAILURE
        }
    }
}

async fn send(directory: &Path, request: &str) -> Result<String> {
    if request == PROBE {
        return Ok(PROBE.to_owned());
    }
    let Server { mut recipe, options, .. } = Instance::published(directory)?.server();
    if is_plain(request) {
        recipe.set("SITEGATE_REQUEST", &request);
    }
    let stall_max =
        BuiltIn::named(&options.recipe).and_then(|it| it.send_stall_max).unwrap_or(options.standby_timeout);
    recipe.stream("send", stall_max).await.map(|()| String::new())
}

/// Whether the other site's `request` is short, and names no path and nothing that a shell would interpret.
fn is_plain(request: &str) -> bool {
    request.len() <= REQUEST_BYTES_MAX
        && request.bytes().all(|byte| byte.is_ascii_alphanumeric() || b" -".contains(&byte))
}

async fn processes(directory: &Path, names: &[String], kill: bool) -> Result<String> {
    let is_server = |pid| names.contains(&process::name(pid));
    let found = match DirectoryId::of(directory)? {
        Some(directory) if kill => directory.kill_all(is_server).await.map(|_| Vec::new())?,
        Some(directory) => directory.processes(is_server)?,
        None => Vec::new(),
    };
    Ok(Vec::from_iter(found.iter().map(|process| process.pid.to_string())).join(" "))
}

impl Hook {
    async fn run(self, level: &str, within: Period, token: u64) -> Result<Answer> {
        let Ok(Replica { directory, options: Some(options) }) = serde_json::from_str(level) else {
            return Err(Error::Blocked(
                "the fence plan has no `replica` level for this directory".to_owned(),
            ));
        };
        // Fencing must work without the agent.
        let server = Server::new(&directory, &options);
        Ok(Answer::Yes(match self {
            Self::Start => hooks::start(&Instance::published(&directory)?, token, within.get()).await?,
            Self::CatchUp => hooks::catch_up(&Instance::published(&directory)?).await?,
            Self::Stop if server.gate()?.is_none() => "the server is not primary".to_owned(),
            Self::Stop => hooks::stop(&Instance::published(&directory)?, within.get()).await?,
            Self::Status => return hooks::status(&server).await,
            Self::Monitor => return hooks::monitor(&server, within.get()).await,
            Self::Facts => return hooks::facts(&server).await.map(Answer::Facts),
            Self::Fence => hooks::fence(&server, within.get()).await?,
            Self::Test => hooks::test(&server).await?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_words_reach_the_recipe() {
        assert!(is_plain("changes 42 0000000001-0a1b2c3d"));
        for request in ["changes ../x", "$(id)", "a\nb", "*", &"a".repeat(REQUEST_BYTES_MAX + 1)] {
            assert!(!is_plain(request), "{request}");
        }
    }
}
