//! A command's failure: its message and its exit code.

use std::time::Duration;
use std::{fmt, io};

use sitegate_api::RefusalCode;
use sitegate_host::diagnostic::{ConfigError, Rejected};
use sitegate_host::message::{printed, unprefixed};

use crate::exit::Exit;
use crate::manual::located;

/// A failure that ends the program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    text: String,
    hint: Option<String>,
    /// The API's code, if a member refused a command.
    pub code: Option<RefusalCode>,
    /// Whether a member answered with status 404.
    pub is_not_found: bool,
}

impl Failure {
    /// A failure with the message `text`: one sentence without a full stop.
    pub fn new(exit: Exit, text: impl Into<String>) -> Self {
        Self { exit, text: text.into(), hint: None, code: None, is_not_found: false }
    }

    /// Adds a hint on what to do next.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Adds `hint`, unless it is missing or empty.
    #[must_use]
    pub fn maybe_hint(mut self, hint: Option<String>) -> Self {
        self.hint = hint.filter(|hint| !hint.is_empty()).or(self.hint);
        self
    }

    /// A complete message from a member or library, with its own `error:` and `hint:`.
    pub fn rendered(exit: Exit, text: impl Into<String>) -> Self {
        Self::new(exit, unprefixed(text.into().trim_end()))
    }

    /// Records the code with which a member refused a command.
    #[must_use]
    pub fn with_code(mut self, code: RefusalCode) -> Self {
        self.code = Some(code);
        self
    }

    /// The message, without the hint.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The message and the hint, for standard error.
    pub fn printed(&self) -> String {
        printed(self)
    }

    /// A timeout `after` this long, with the `state` at that moment.
    pub fn timed_out(after: Duration, state: &str) -> Self {
        Self::new(Exit::Unfinished, format!("timed out after {} s: {state}", after.as_secs_f64()))
    }

    /// This machine failed to `operation`.
    pub fn machine(operation: impl fmt::Display, error: &io::Error) -> Self {
        Self::new(Exit::Failed, format!("cannot {operation}: {error}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        match &self.hint {
            Some(hint) => write!(f, "\nhint: {}", located(hint)),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Failure {}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self::rendered(Exit::Configuration, error.to_string())
    }
}

impl From<Rejected> for Failure {
    fn from(rejected: Rejected) -> Self {
        Self::new(Exit::Usage, rejected.cause()).maybe_hint(rejected.advice().map(str::to_owned))
    }
}
