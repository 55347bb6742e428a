//! Routines of the project: `cargo xtask COMMAND`. Uses nothing but the standard library, so that it is there at once.

mod cargo;
mod fuzz;
mod mutants;

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use cargo::{cargo, target_directory};

const HELP: &str = "\
Usage: cargo xtask COMMAND

Commands:
  playground [ARGS]   build all programs in release and run `sitegate playground ARGS`
  mutants [--json] [--runs N] [NAME…]
                      plant one bug after the other, and say what killed it
  lab [ARGS]          build all programs in release and hurt them in namespaces, as root: `lab/run.py ARGS`
  bench [ARGS]        build all programs as they are shipped and measure what many tickets cost: `lab/bench.py ARGS`
  tree-check          the daemons must depend on no command line parser, certificate making or simulator; the arbitrator
                      on no fencing either; the simulator on nothing that touches the machine
  fuzz [ARGS]         build and run the fuzz targets: `cargo xtask fuzz --help`
  protocol-check      the protocol, the deadman and the shell around them must depend on nothing but serde, maps, hashes,
                      thiserror and the macro of planted bugs
";

fn main() -> ExitCode {
    let mut arguments = env::args_os().skip(1);
    let command = arguments.next().unwrap_or_default();
    let result = match command.to_str() {
        Some("playground") => playground(arguments.collect()),
        Some("mutants") => words(arguments).and_then(mutants::run),
        Some("fuzz") => fuzz::fuzz(arguments),
        Some("lab") => python("lab/run.py", "release", arguments.collect()),
        Some("bench") => bench(arguments),
        Some("tree-check") => tree_check(),
        Some("protocol-check") => protocol_check(),
        Some("help" | "-h" | "--help") => {
            print!("{HELP}");
            Ok(())
        }
        Some("") => Err(format!("say what to do\n\n{HELP}")),
        _ => Err(format!("there is no command `{}`\n\n{HELP}", command.display())),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("error: {}", why.trim_end());
            ExitCode::FAILURE
        }
    }
}

fn words(arguments: impl Iterator<Item = OsString>) -> Result<Vec<String>, String> {
    let word = |word: OsString| word.into_string().map_err(|word| format!("what is {}?", word.display()));
    arguments.map(word).collect()
}

/// The packages with programs that the playground and the lab start.
const WITH_PROGRAMS: [&str; 4] = ["sitegate", "sitegate-site", "sitegate-fence", "sitegate-arbitrator"];

fn playground(arguments: Vec<OsString>) -> Result<(), String> {
    let mut play = Command::new(build_programs("release")?.join("sitegate"));
    play.arg("playground").args(arguments);
    become_it(play)
}

/// Runs a script of the project with all programs.
fn python(script: &str, profile: &str, arguments: Vec<OsString>) -> Result<(), String> {
    let programs = build_programs(profile)?;
    let mut python = Command::new("python3");
    let script = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..").join(script);
    python.arg(script).arg("--programs").arg(programs).args(arguments);
    become_it(python)
}

fn bench(arguments: impl Iterator<Item = OsString>) -> Result<(), String> {
    const SIMULATOR: &str = "sitegate-simulator";
    let simulator = build("sim", ["--package", SIMULATOR, "--bin", SIMULATOR])?.join(SIMULATOR);
    python(
        "lab/bench.py",
        "dist",
        ["--simulator".into(), simulator.into()].into_iter().chain(arguments).collect(),
    )
}

/// The directory with all programs, built in that profile.
fn build_programs(profile: &str) -> Result<PathBuf, String> {
    build(profile, WITH_PROGRAMS.into_iter().flat_map(|package| ["--package", package]).chain(["--bins"]))
}

fn build(profile: &str, what: impl IntoIterator<Item = &'static str>) -> Result<PathBuf, String> {
    let mut build = cargo();
    build.args(["build", "--profile", profile]).args(what);
    let built = build.status().map_err(|error| format!("cannot run cargo: {error}"))?;
    if !built.success() {
        return Err("the build failed".to_owned());
    }
    Ok(target_directory()?.join(profile))
}

/// Takes this process's place, so that Ctrl-C and the exit code are the other's own.
fn become_it(mut other: Command) -> Result<(), String> {
    let error = other.exec();
    Err(format!("cannot run {}: {error}", other.get_program().display()))
}

/// What must not reach a program, by the beginning of its name.
const NOT_IN: [(&str, &[&str]); 3] = [
    ("sitegate-simulator", &["tokio", "zbus", "roxmltree", "rustix", "sitegate-fence", "sitegate-host"]),
    ("sitegate-site", &["clap", "rcgen", "sitegate-simulator", "sitegate-verify", "stateright", "tempfile"]),
    (
        "sitegate-arbitrator",
        &[
            "clap",
            "rcgen",
            "sitegate-fence",
            "sitegate-simulator",
            "sitegate-site",
            "sitegate-verify",
            "tempfile",
        ],
    ),
];

fn tree_check() -> Result<(), String> {
    NOT_IN.iter().try_for_each(|(package, unwanted)| keep_out(package, &tree(package)?, unwanted))
}

/// Fails if `package`, with all that ends up in it, depends on the command line, or on anything that begins like one of `unwanted`.
fn keep_out(package: &str, tree: &BTreeSet<String>, unwanted: &[&str]) -> Result<(), String> {
    let is_unwanted = |name: &&str| *name == "sitegate" || unwanted.iter().any(|one| name.starts_with(one));
    let found: Vec<&str> = tree.iter().map(String::as_str).filter(is_unwanted).collect();
    if found.is_empty() {
        println!("{package}: {} packages, none of them unwanted", tree.len());
        return Ok(());
    }
    Err(format!("{package} must not depend on {}", found.join(", ")))
}

/// The packages without I/O, clocks, threads and randomness.
const PURE: [&str; 4] = ["sitegate-types", "sitegate-protocol", "sitegate-deadman", "sitegate-sans-io"];

/// All that they may depend on beside each other, with what these bring along themselves.
const IN_PURE: [&str; 18] = [
    // A macro that is `false`, where no bugs are planted:
    "sitegate-mutant",
    "serde",
    "serde_core",
    "serde_derive",
    "siphasher",
    "thiserror",
    "thiserror-impl",
    // Maps, with a hash that is the same in every run:
    "equivalent",
    "hashbrown",
    "indexmap",
    "litemap",
    "rustc-hash",
    "smallvec",
    // A lock that is only ever tried, around the texts of long names:
    "spin",
    // Of serde's derive macro, at compile time:
    "proc-macro2",
    "quote",
    "syn",
    "unicode-ident",
];

fn protocol_check() -> Result<(), String> {
    for package in PURE {
        let tree = tree(package)?;
        let is_unwanted = |name: &&str| !IN_PURE.contains(name) && !PURE.contains(name);
        let unwanted: Vec<&str> = tree.iter().map(String::as_str).filter(is_unwanted).collect();
        if !unwanted.is_empty() {
            return Err(format!("{package} must not depend on {}", unwanted.join(", ")));
        }
        println!("{package}: {} packages, none of them unwanted", tree.len());
    }
    Ok(())
}

/// The names of all packages that end up in `package`, itself included.
fn tree(package: &str) -> Result<BTreeSet<String>, String> {
    let mut command = cargo();
    command.args(["tree", "--package", package, "--edges", "normal", "--prefix", "none", "--format", "{p}"]);
    let output = command.output().map_err(|error| format!("cannot run cargo: {error}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_unwanted_is_found() {
        let tree = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let found =
            keep_out("daemon", &tree(&["clap_complete", "serde", "sitegate"]), &["clap"]).unwrap_err();
        assert_eq!(found, "daemon must not depend on clap_complete, sitegate");
        assert_eq!(keep_out("daemon", &tree(&["serde", "sitegate-protocol"]), &["clap"]), Ok(()));
    }
}
