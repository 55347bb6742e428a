//! `cargo xtask playground`, `lab`, `bench` and `package`: build the programs, then run something with them.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use crate::cargo::{cargo, succeed, target_directory};
use crate::error::Error;

/// The programs that the playground starts.
const PLAYED: [&str; 4] =
    ["--bin=sitegate", "--bin=sitegated", "--bin=sitegate-fenced", "--bin=sitegate-arbitrator"];

pub(crate) fn playground(arguments: Vec<OsString>) -> Result<(), Error> {
    // Figures of unoptimised programs would mislead.
    let profile = if arguments.iter().any(|argument| argument == "--figures") { "release" } else { "play" };
    let mut play = Command::new(build("sitegate", profile, &PLAYED)?.join("sitegate"));
    play.arg("playground").args(arguments);
    become_it(play)
}

pub(crate) fn lab(arguments: Vec<OsString>) -> Result<(), Error> {
    python("lab", "release", arguments)
}

/// Runs a module of the lab with all programs.
fn python(module: &str, profile: &str, arguments: Vec<OsString>) -> Result<(), Error> {
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", root()).args(["-B", "-m", module]);
    if arguments.iter().any(|argument| argument == "kubernetes" || argument == "--suite=kubernetes") {
        build("sitegate-kubernetes", profile, &["--bins"])?;
    }
    python.arg("--programs").arg(build("sitegate", profile, &["--bins"])?).args(arguments);
    become_it(python)
}

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Runs the packaging script, which builds the programs itself after it has checked its arguments and tools.
pub(crate) fn package(arguments: Vec<OsString>) -> Result<(), Error> {
    let mut python = Command::new("python3");
    python.arg("-B").arg(root().join("packaging/build.py")).args(arguments);
    become_it(python)
}

pub(crate) fn bench(arguments: Vec<OsString>) -> Result<(), Error> {
    python("lab.bench.tickets", "dist", arguments)
}

/// The directory with these programs of the package, built in that profile.
fn build(package: &str, profile: &str, programs: &[&str]) -> Result<PathBuf, Error> {
    let mut build = cargo();
    build.args(["build", "--profile", profile, "--package", package]).args(programs);
    succeed(&mut build, "the build")?;
    Ok(target_directory()?.join(profile))
}

/// Replaces this process with `other`, which then handles Ctrl-C and sets the exit code.
fn become_it(mut other: Command) -> Result<(), Error> {
    let error = other.exec();
    Err(Error::cannot_run(&other, error))
}
