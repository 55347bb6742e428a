//! The project's routines: `cargo xtask COMMAND`. It depends on no package of the workspace, so that it
//! builds quickly.

mod cargo;
mod dependencies;
mod error;
mod fuzz;
mod launch;
mod mutants;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{Args, Parser};

/// Routines of the sitegate project
#[derive(Debug, Parser)]
#[command(name = "xtask", bin_name = "cargo xtask", args_override_self = true)]
enum Routine {
    /// Build the daemons without optimisation, unless ARGS has --figures, and run `sitegate playground ARGS`
    Playground(Forwarded),
    /// Plant one bug after the other, and report what killed each
    Mutants(mutants::Arguments),
    /// Build all programs in release and inject faults in namespaces, as root: `python3 -m lab ARGS`
    Lab(Forwarded),
    /// Build all programs as they are shipped and measure what many tickets cost:
    /// `python3 -m lab.bench.tickets ARGS`
    Bench(Forwarded),
    /// Build the .deb and .rpm packages, the tarball and the arbitrator's OCI image:
    /// `packaging/build.py ARGS`
    Package(Forwarded),
    /// Build and run the fuzz targets, and fail if one of them finds a failure
    Fuzz(fuzz::Arguments),
    /// Check that the daemons, the API package and the simulator have no forbidden dependency
    TreeCheck,
    /// Check that the packages without I/O depend only on serde, maps, hashes, thiserror and the macro of
    /// planted bugs
    ProtocolCheck,
}

// `--help` is forwarded too: the other program knows its options.
#[derive(Debug, Args)]
#[command(disable_help_flag = true)]
struct Forwarded {
    /// Passed on unchanged
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<OsString>,
}

fn main() -> ExitCode {
    let routine = match Routine::try_parse() {
        Ok(routine) => routine,
        Err(error) => {
            // If the terminal is gone, the exit code is all that can be reported.
            let _ = error.print();
            return usage_exit_code(&error);
        }
    };
    let result = match routine {
        Routine::Playground(forwarded) => launch::playground(forwarded.args),
        Routine::Mutants(arguments) => mutants::run(&arguments),
        Routine::Lab(forwarded) => launch::lab(forwarded.args),
        Routine::Bench(forwarded) => launch::bench(forwarded.args),
        Routine::Package(forwarded) => launch::package(forwarded.args),
        Routine::Fuzz(arguments) => fuzz::run(&arguments),
        Routine::TreeCheck => dependencies::tree_check(),
        Routine::ProtocolCheck => dependencies::protocol_check(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", error.to_string().trim_end());
            ExitCode::FAILURE
        }
    }
}

/// Wrong usage exits with 1, like every other failure.
fn usage_exit_code(error: &clap::Error) -> ExitCode {
    if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Routine, clap::Error> {
        Routine::try_parse_from(["xtask"].into_iter().chain(line.split_whitespace()))
    }

    #[test]
    fn arguments_are_forwarded_unchanged() {
        for routine in ["playground", "lab", "bench", "package"] {
            for rest in ["", "--help", "-h", "--scenario all --json", "x --seed -1 -- y"] {
                let parsed = parse(&format!("{routine} {rest}")).unwrap();
                let (Routine::Playground(to) | Routine::Lab(to) | Routine::Bench(to) | Routine::Package(to)) =
                    parsed
                else {
                    panic!("{parsed:?}")
                };
                assert_eq!(to.args, rest.split_whitespace().collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn options_and_names_come_in_any_order_and_the_last_value_counts() {
        for (line, expected) in [
            ("mutants", "json: false, runs: 2000, names: []"),
            ("mutants a --runs 5 --json b --runs 0", r#"json: true, runs: 0, names: ["a", "b"]"#),
            ("fuzz", "targets: [], seconds: 60, jobs: None, fast: false, keep: false, seeds: false"),
            (
                "fuzz api --seconds 3 --jobs 2 store --fast --keep --seeds --fast",
                r#"["api", "store"], seconds: 3, jobs: Some(2), fast: true, keep: true, seeds: true"#,
            ),
            ("tree-check", "TreeCheck"),
            ("protocol-check", "ProtocolCheck"),
        ] {
            let parsed = format!("{:?}", parse(line).unwrap());
            assert!(parsed.contains(expected), "{line}: {parsed}");
        }
    }

    #[test]
    fn help_exits_with_0_and_wrong_usage_with_1() {
        let exit_code = |line| usage_exit_code(&parse(line).unwrap_err());
        for line in ["help", "-h", "--help", "fuzz -h", "fuzz --help"] {
            assert_eq!(exit_code(line), ExitCode::SUCCESS, "{line}");
        }
        for line in ["", "nonsense", "fuzz --seconds 0", "fuzz --jobs 0", "mutants --runs", "mutants -x"] {
            assert_eq!(exit_code(line), ExitCode::FAILURE, "{line}");
        }
    }
}
