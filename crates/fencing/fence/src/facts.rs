//! The helper process that collects the facts of this host and its services. Any of them may block.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use serde::{Deserialize, Serialize};
use sitegate_backend::program::OWN_PROGRAM;
use sitegate_backend::{Attempt, Facts, Outcome, printed_facts};
use sitegate_fence_client::wire::Name;

use crate::helper::exit_with;

mod files;
pub(crate) mod needs;
pub(crate) mod ports;
pub(crate) mod replicated;

/// The hidden subcommand.
pub(crate) const SUBCOMMAND: &str = "facts";

/// The helper's argument.
#[derive(Serialize, Deserialize)]
pub(crate) enum Question {
    /// The digests of `paths` apart from the `accepted` ones, and the programs that listen on `ports`.
    Host {
        paths: BTreeSet<PathBuf>,
        accepted: BTreeSet<String>,
        ports: BTreeSet<u16>,
    },
    /// A shell command, with its processes if it runs.
    Command {
        command: String,
        pids: Vec<i32>,
    },
    Unit {
        resource: Name,
        unit: String,
    },
    /// A project of Compose, by its file.
    Project(PathBuf),
    /// Those `facts` that are not about data in a `replicated` directory.
    Unreplicated {
        facts: Facts,
        replicated: BTreeSet<PathBuf>,
    },
}

impl Question {
    pub(crate) fn ask(&self, attempt: Attempt) -> Outcome<Facts> {
        let question = serde_json::to_string(self).expect("its paths come from TOML");
        let run = attempt
            .succeed([OWN_PROGRAM, SUBCOMMAND, &question].map(str::to_owned).into(), SUBCOMMAND.to_owned());
        printed_facts(async { Ok(run.await?.tail) })
    }
}

pub(crate) fn run(
    mut arguments: impl Iterator<Item = OsString>,
    of_unit: fn(&Name, &str) -> io::Result<Facts>,
    of_project: fn(&std::path::Path) -> io::Result<Facts>,
) -> ExitCode {
    // The daemon's own priority is for fencing.
    sitegate_host::spawn::drop_priority(None);
    let facts = match arguments.next().and_then(|word| serde_json::from_slice(word.as_encoded_bytes()).ok()) {
        None => return exit_with("this subcommand is for internal use", 2),
        Some(Question::Host { paths, accepted, ports }) => {
            Ok(paths.iter().map(|path| files::fact(path, &accepted)).chain([ports::taken(&ports)]).collect())
        }
        Some(Question::Command { command, pids }) => Ok(needs::of_command(&command)
            .into_iter()
            .chain([ports::listening("command", &pids, [])])
            .collect()),
        Some(Question::Unit { resource, unit }) => of_unit(&resource, &unit),
        Some(Question::Project(file)) => of_project(&file),
        Some(Question::Unreplicated { facts, replicated }) => Ok(replicated::leave_out(facts, &replicated)),
    };
    match facts.and_then(|facts| Ok(serde_json::to_string(&facts)?)) {
        Ok(line) => exit_with(&line, 0),
        Err(error) => exit_with(&error.to_string(), 1),
    }
}
