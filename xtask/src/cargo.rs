//! Running cargo and the programs that it builds.

use std::collections::BTreeSet;
use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use crate::error::Error;

/// The cargo that runs this program.
pub(crate) fn cargo() -> Command {
    Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// The target directory, found from this program's own path.
pub(crate) fn target_directory() -> Result<PathBuf, Error> {
    let program = env::current_exe().map_err(Error::io("find", Path::new("xtask")))?;
    let directory = program.parent().and_then(Path::parent).map(PathBuf::from);
    directory.ok_or(Error::NoTargetDirectory(program))
}

/// Runs `command`, which must succeed. `step` names it in the error.
pub(crate) fn succeed(command: &mut Command, step: &'static str) -> Result<(), Error> {
    let status = command.status().map_err(|error| Error::cannot_run(command, error))?;
    if status.success() { Ok(()) } else { Err(Error::Failed { step, status }) }
}

/// Runs `command` and collects its output, whether or not it succeeds.
pub(crate) fn output(command: &mut Command) -> Result<Output, Error> {
    command.output().map_err(|error| Error::cannot_run(command, error))
}

/// The names of the packages that `cargo tree` lists with `options`, leaving out the dependencies of tests
/// and build scripts.
pub(crate) fn tree(options: &[&str]) -> Result<BTreeSet<String>, Error> {
    let mut command = cargo();
    command.args(["tree", "--edges", "normal", "--prefix", "none", "--format", "{p}"]).args(options);
    let Output { status, stdout, .. } = output(command.stderr(Stdio::inherit()))?;
    if !status.success() {
        return Err(Error::Failed { step: "cargo tree", status });
    }
    let text = String::from_utf8_lossy(&stdout);
    Ok(text.lines().filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect())
}
