//! The options and exit codes of the two programs, which scripts rely on.

use std::process::Command;

use serde_json::Value;
use sitegate_simulator::{Options, run};

const SIMULATOR: &str = env!("CARGO_BIN_EXE_sitegate-simulator");
const EXPLORER: &str = env!("CARGO_BIN_EXE_sitegate-explorer");

/// The exit code and the standard output.
fn call(program: &str, words: &str) -> (Option<i32>, String) {
    let output = Command::new(program).args(words.split_whitespace()).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn exit_codes_distinguish_success_failure_and_bad_usage() {
    let cases = [
        (SIMULATOR, "--help", 0),
        (SIMULATOR, "-h", 0),
        (SIMULATOR, "--runs 0 --trace --threads 0", 0),
        (SIMULATOR, "--runs 0 --least 1", 1),
        (SIMULATOR, "--trace --threads 2", 2),
        (SIMULATOR, "--seed", 2),
        (SIMULATOR, "--seed -1", 2),
        (SIMULATOR, "--sed 1", 2),
        (EXPLORER, "--help", 0),
        (EXPLORER, "-h", 0),
        (EXPLORER, "--list", 0),
        (EXPLORER, "--states 1 failover", 1),
        (EXPLORER, "--states many", 2),
        (EXPLORER, "--large", 2),
        (EXPLORER, "no-such-world", 2),
    ];
    for (program, words, code) in cases {
        assert_eq!(call(program, words).0, Some(code), "{program} {words}");
    }
}

#[test]
fn simulator_follows_its_options_and_the_last_one_wins() {
    let words =
        "--seed 1 --seed 7 --runs 2 --seconds 1 --members 3 --tickets 1 --no-faults --threads 2 --json";
    let (code, text) = call(SIMULATOR, words);
    let options = |seed| Options { seed, seconds: 1, members: Some(3), tickets: Some(1), faults: false };
    let events: u64 = [7, 8].map(|seed| run(options(seed), false).events).iter().sum();
    assert_eq!(code, Some(0));
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["events"], events);
}

#[test]
fn the_explorer_visits_the_worlds_that_its_options_leave() {
    let (_, text) = call(EXPLORER, "--small --deadman --states 1 --threads 0 --json");
    let printed: Value = serde_json::from_str(&text).unwrap();
    let worlds = printed["worlds"].as_array().unwrap();
    assert!(!worlds.is_empty());
    assert!(worlds.iter().all(|world| world["world"].as_str().unwrap().starts_with("deadman-")), "{text}");
}
