//! The program itself. Having this test also makes `cargo test --workspace` build it, for the tests of `sitegate member`.

use std::process::Command;

#[test]
fn a_missing_configuration_is_named() {
    let directory = concat!(env!("CARGO_TARGET_TMPDIR"), "/no-such-arbitrator");
    let output =
        Command::new(env!("CARGO_BIN_EXE_sitegate-arbitrator")).args(["--config", directory]).output();
    let output = output.expect("the program starts");
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains(directory), "{output:?}");
}
