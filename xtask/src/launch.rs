//! `cargo xtask playground`, `lab` and `bench`: build the programs, then run something with them.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use crate::cargo::{cargo, succeed, target_directory};
use crate::error::Error;

/// The packages with programs that the playground and the lab start.
const WITH_PROGRAMS: [&str; 4] = ["sitegate", "sitegate-site", "sitegate-fence", "sitegate-arbitrator"];

pub(crate) fn playground(arguments: Vec<OsString>) -> Result<(), Error> {
    let mut play = Command::new(build_programs("release")?.join("sitegate"));
    play.arg("playground").args(arguments);
    become_it(play)
}

pub(crate) fn lab(arguments: Vec<OsString>) -> Result<(), Error> {
    python("lab/run.py", "release", arguments)
}

/// Runs a script of the project with all programs.
fn python(script: &str, profile: &str, arguments: Vec<OsString>) -> Result<(), Error> {
    let programs = build_programs(profile)?;
    let mut python = Command::new("python3");
    let script = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(script);
    python.arg(script).arg("--programs").arg(programs).args(arguments);
    become_it(python)
}

pub(crate) fn bench(arguments: Vec<OsString>) -> Result<(), Error> {
    python("lab/bench.py", "dist", arguments)
}

/// The directory with all programs, built in that profile.
fn build_programs(profile: &str) -> Result<PathBuf, Error> {
    build(profile, WITH_PROGRAMS.into_iter().flat_map(|package| ["--package", package]).chain(["--bins"]))
}

fn build(profile: &str, what: impl IntoIterator<Item = &'static str>) -> Result<PathBuf, Error> {
    let mut build = cargo();
    build.args(["build", "--profile", profile]).args(what);
    succeed(&mut build, "the build")?;
    Ok(target_directory()?.join(profile))
}

/// Takes this process's place, so that Ctrl-C and the exit code are the other's own.
fn become_it(mut other: Command) -> Result<(), Error> {
    let error = other.exec();
    Err(Error::cannot_run(&other, error))
}
