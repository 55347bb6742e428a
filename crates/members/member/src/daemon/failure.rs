//! Why a daemon cannot begin.

use std::error::Error;

use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::ConfigError;

use super::exit::Exit;

/// Why a daemon cannot start, with its exit code.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) exit: Exit,
    pub(super) text: String,
}

impl Failure {
    /// A failure from an error with its causes, and a hint.
    pub(super) fn new(exit: Exit, error: &dyn Error, hint: &str) -> Self {
        let mut text = with_causes(error);
        if !hint.is_empty() {
            text.push_str(&format!("\nhint: {hint}"));
        }
        Self { exit, text }
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self { exit: Exit::Configuration, text: error.to_string() }
    }
}
