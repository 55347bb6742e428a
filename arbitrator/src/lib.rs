//! The arbitrator: a member with nothing attached. It is a package so that `cargo xtask tree-check` can tell what it links.

use std::process::ExitCode;

use sitegate_config::Role;
use sitegate_member::daemon::{Program, main as daemon, nothing_to_check};

/// Does what the command line says. `version` is for `--version`.
#[must_use]
pub fn main(version: &'static str) -> ExitCode {
    daemon(&Program {
        name: "sitegate-arbitrator",
        version,
        what: "Run an arbitrator: a lightweight member that votes but never holds a ticket",
        role: Role::Arbitrator,
        check: nothing_to_check,
        attach: None,
    })
}
