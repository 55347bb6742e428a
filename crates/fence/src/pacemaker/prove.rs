//! `sitegate-fenced prove`: the level `pacemaker` by hand.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;
use sitegate_fence_client::wire::{Name, Token};
use tokio::time::Instant;

use super::gates::Gate;
use super::proof::Scope;
use super::proven::Proven;
use super::{Cluster, ProofRules, Tenure};
use crate::roster::Roster;

/// The subcommand.
pub const SUBCOMMAND: &str = "prove";

const HELP: &str = "\
Takes a ticket away in Pacemaker's CIB, and proves that nothing that it gates runs any more

Usage: sitegate-fenced prove [--node-only] [--probe] [--allow-empty] TICKET TOKEN SECONDS

  TICKET         the ticket's name in Pacemaker
  TOKEN          up to which token: a later tenure is left alone
  SECONDS        how long to try
  --node-only    only what runs on this node counts
  --probe        ask the resources' agents on this node too: finds what was started by hand
  --allow-empty  succeed even if the ticket gates no resource

It prints one line of JSON: whether that is proven, or why not. Exit codes: 0 proven; 1 not; 2 wrong command line.
";

struct Arguments {
    tenure: Tenure,
    within: Duration,
    node_only: bool,
    rules: ProofRules,
}

/// Does what the arguments (those after the subcommand) say.
#[must_use]
pub fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let words: Vec<String> = arguments.map(|word| word.to_string_lossy().into_owned()).collect();
    if words.iter().any(|word| matches!(word.as_str(), "-h" | "--help")) {
        print!("{HELP}");
        return ExitCode::SUCCESS;
    }
    let arguments = match parse(&words) {
        Ok(arguments) => arguments,
        Err(why) => {
            eprintln!("error: {why}\nhint: sitegate-fenced prove --help shows how it is used");
            return ExitCode::from(2);
        }
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: cannot make a runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let began = Instant::now();
    let proven = runtime.block_on(prove(&arguments));
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    let (said, code) = match proven {
        Ok(Proven { gates, policies }) => {
            let gates: BTreeMap<_, _> =
                gates.primitives.iter().map(|(id, gate)| (id, [shown(*gate)])).collect();
            let said = json!({ "proven": true, "took_ms": took_ms, "gated": gates, "loss": policies });
            (said, ExitCode::SUCCESS)
        }
        Err(why) => (json!({ "proven": false, "why": why, "took_ms": took_ms }), ExitCode::FAILURE),
    };
    println!("{said}");
    code
}

fn shown(gate: Gate) -> &'static str {
    match gate {
        Gate::Promoted => "Promoted",
        Gate::Running => "any",
    }
}

async fn prove(arguments: &Arguments) -> Result<Proven, String> {
    let Arguments { tenure, within, node_only, rules } = arguments;
    let until = Instant::now() + *within;
    // No lease is asked for: nothing is granted.
    let cluster = Cluster::start(PathBuf::new(), Roster::default(), "", true, Box::new(|_| {}));
    let scope = if *node_only { Scope::Here } else { Scope::Cluster };
    cluster.fence(tenure, scope, *rules, until).await
}

fn parse(words: &[String]) -> Result<Arguments, String> {
    let (options, values): (Vec<_>, Vec<_>) = words.iter().partition(|word| word.starts_with("--"));
    if let Some(unknown) =
        options.iter().find(|option| !matches!(option.as_str(), "--node-only" | "--probe" | "--allow-empty"))
    {
        return Err(format!("unknown option {unknown}"));
    }
    let [ticket, token, seconds] = values[..] else {
        return Err("it needs a ticket, a token and a number of seconds".to_owned());
    };
    let seconds: f64 = seconds.parse().map_err(|_| format!("{seconds} is not a number of seconds"))?;
    Ok(Arguments {
        tenure: Tenure {
            ticket: Name::new(ticket).map_err(|error| error.to_string())?,
            token: Token(token.parse().map_err(|_| format!("{token} is not a token: it is a whole number"))?),
        },
        within: Duration::try_from_secs_f64(seconds).map_err(|_| format!("{seconds} is not a time"))?,
        node_only: options.iter().any(|option| *option == "--node-only"),
        rules: ProofRules {
            probe: options.iter().any(|option| *option == "--probe"),
            allow_empty: options.iter().any(|option| *option == "--allow-empty"),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Arguments, String> {
        parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn reads_the_command_line() {
        let arguments = parsed("T 300 4 --probe").unwrap();
        assert_eq!((arguments.tenure.token, arguments.within), (Token(300), Duration::from_secs(4)));
        assert!(arguments.rules.probe && !arguments.node_only);
        for (line, why) in [
            ("T 300", "needs a ticket"),
            ("T x 4", "x is not a token"),
            ("T 3 -1", "not a time"),
            ("T 3 4 --fast", "unknown option --fast"),
        ] {
            assert!(parsed(line).err().unwrap().contains(why), "{line}");
        }
    }
}
