//! The result of `join`, as text and as JSON.

use std::path::PathBuf;

use serde::Serialize;
use sitegate_host::errln;
use sitegate_host::text::{one_line, printable};

use crate::risk::Risk;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

/// The result of `join`, or the expected result of a dry run.
#[derive(Debug, Default, Serialize)]
pub(super) struct Summary {
    pub(super) formation: String,
    pub(super) member: String,
    pub(super) role: String,
    pub(super) changed: bool,
    pub(super) written: Vec<PathBuf>,
    pub(super) kept: Vec<PathBuf>,
    pub(super) initialized: bool,
    /// The units that were enabled or started.
    pub(super) started: Vec<String>,
    pub(super) reloaded: bool,
    pub(super) voting: bool,
    pub(super) waiting_for: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The new units whose crash could end in a reset, or whose container could run at two sites.
    pub(super) reset_risks: Vec<Risk>,
}

impl Summary {
    pub(super) fn warn(&mut self, warning: String) {
        errln!("warning: {}", one_line(&warning));
        self.warnings.push(warning);
    }

    /// Prints `result`, or the whole report as JSON.
    pub(super) fn print(&self, result: &str, json: bool) -> Result<(), Failure> {
        if json { print_json(self) } else { print(&format!("{}\n", printable(result))) }
    }
}
