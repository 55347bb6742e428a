//! Passes arguments to the daemon's own helper processes in their environment.
//!
//! The arguments name tickets, units and programs. On a command line they would match a hook's `pgrep -f` for
//! the service.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStringExt;
use std::process::{Command, ExitCode};

use sitegate_host::process::{self, Environment};

/// The prefix of the variables. The argument's position follows, from 0.
const PREFIX: &str = "SITEGATE_ARGUMENT_";

/// The variables that carry `arguments`.
pub(crate) fn variables(
    arguments: impl IntoIterator<Item = OsString>,
) -> impl Iterator<Item = (String, OsString)> {
    names().zip(arguments)
}

/// The arguments that this process has received in its environment.
pub(crate) fn own_arguments() -> impl Iterator<Item = OsString> {
    names().map_while(std::env::var_os)
}

/// The arguments that the process `pid` has received in its environment.
pub(crate) fn arguments_of(pid: i32) -> impl Iterator<Item = OsString> {
    names().map_while(move |name| match process::environment(pid, &name) {
        Environment::Has(value) => Some(OsString::from_vec(value)),
        _ => None,
    })
}

/// A command that does not inherit this process's arguments.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in variables(own_arguments()) {
        command.env_remove(name);
    }
    command
}

/// Prints a helper's result, and returns its exit code.
pub(crate) fn exit_with(line: &str, code: u8) -> ExitCode {
    println!("{line}");
    ExitCode::from(code)
}

fn names() -> impl Iterator<Item = String> {
    (0..usize::MAX).map(|position| format!("{PREFIX}{position}"))
}
