//! The program itself. Having this test also makes `cargo test --workspace` build it, for the tests of `sitegate member`.

use std::process::{Command, Output};

fn run(words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_sitegate-arbitrator")).args(words).output().expect("the program starts")
}

#[test]
fn a_missing_configuration_is_named() {
    let directory = concat!(env!("CARGO_TARGET_TMPDIR"), "/no-such-arbitrator");
    let output = run(&["--config", directory]);
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains(directory), "{output:?}");
}

#[test]
fn help_and_version_go_to_standard_output() {
    let (usage, version) =
        ("Usage: sitegate-arbitrator ", concat!("sitegate-arbitrator ", env!("CARGO_PKG_VERSION"), "\n"));
    for (word, expected) in
        [("-h", usage), ("--help", usage), ("help", usage), ("-V", version), ("--version", version)]
    {
        let output = run(&[word]);
        assert!(output.status.success() && output.stderr.is_empty(), "{word}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains(expected), "{word}: {output:?}");
    }
}

#[test]
fn wrong_usage_exits_with_2() {
    for words in
        [&["start"][..], &["--verbose"], &["--config"], &["--config="], &["-c", ""], &["init", "check"]]
    {
        let output = run(words);
        assert_eq!(output.status.code(), Some(2), "{words:?}: {output:?}");
        assert!(
            output.stdout.is_empty() && String::from_utf8_lossy(&output.stderr).contains("--help"),
            "{words:?}: {output:?}"
        );
    }
}
