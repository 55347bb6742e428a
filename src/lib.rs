//! The command line `sitegate`, with certificates, simulations and the playground. The daemons in `src/bin` do not link this library.

use std::process::ExitCode;

mod api;
mod as_booth;
mod bundle;
pub mod cli;
mod drafts;
mod drop_ins;
mod fence_agent;
mod join;
mod keys;
mod own_directory;
pub mod pki;
mod playground;
mod redact;
#[cfg(test)]
mod reference;
mod reset_risk;
mod roll;
mod rollout;
mod simulate;
mod ssh;
mod systemctl;
mod terminal;
mod workload;

/// Runs the program as `sitegate`, the fence agent or one of booth's programs, depending on its name.
/// `version` is printed for `--version`.
#[must_use]
pub fn main(version: &'static str) -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().collect();
    if arguments.first().is_some_and(|name| fence_agent::is_called(name.as_ref())) {
        return fence_agent::main(version, arguments);
    }
    let program = arguments.first().and_then(|name| as_booth::Program::called(name.as_ref()));
    program.map_or_else(|| cli::main(version), |program| program.run(arguments))
}
