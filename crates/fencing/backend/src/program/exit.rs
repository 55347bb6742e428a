//! How a program ends.

use std::error::Error;
use std::time::Duration;
use std::{fmt, io};

use sitegate_host::causes::with_causes;
use sitegate_host::sweep::NotSwept;

/// A program that has run to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exited {
    /// The program's exit code.
    pub code: i32,
    /// The end of the program's output.
    pub tail: String,
}

impl fmt::Display for Exited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&with_last_words(&format!("exited with code {}", self.code), &self.tail))
    }
}

/// Why a program has no exit code that counts. The text continues a sentence that begins with the program's
/// name.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// Processes of an earlier run would not die.
    #[error("an earlier run is still running: {0}")]
    EarlierRun(NotSwept),
    /// The program's standard input cannot be set up.
    #[error("cannot set up its standard input: {0}")]
    Input(io::Error),
    /// The daemon did not start the process that contains it.
    #[error("{}", with_causes(&**.0))]
    NotContained(Box<dyn Error + Send + Sync>),
    /// The program ended without an exit code.
    #[error("{}", with_last_words(&.how.to_string(), .tail))]
    Aborted {
        /// How the program ended.
        how: Abort,
        /// The end of the program's output.
        tail: String,
    },
    /// The program left processes that could not be killed.
    #[error("{}{left}", .failure.as_ref().map(|failure| format!("{failure}; ")).unwrap_or_default())]
    Survivors {
        /// How the program itself failed, unless it exited with 0.
        failure: Option<String>,
        /// The surviving processes.
        left: NotSwept,
    },
}

/// How a program ended without an exit code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Abort {
    /// The program was killed by this signal.
    #[error("was killed by signal {0}")]
    Signalled(i32),
    /// The lease was no longer valid. The text is the keeper's report.
    #[error("was not started: {0}")]
    Refused(String),
    /// The program could not be executed. The text is the keeper's report.
    #[error("{0}")]
    NotStarted(String),
    /// The program's keeper was killed before it could report.
    #[error("was killed")]
    Killed,
    /// The program exceeded this time limit.
    #[error("took longer than its limit of {} ms and was killed", .0.as_millis())]
    Overrun(Duration),
    /// The attempt was cancelled.
    #[error("was cancelled")]
    Cancelled,
}

fn with_last_words(why: &str, tail: &str) -> String {
    if tail.is_empty() { why.to_owned() } else { format!("{why}; output: {}", last_lines(tail)) }
}

/// How many lines of a program's output an error quotes.
const TAIL_LINES: usize = 3;

fn last_lines(tail: &str) -> String {
    let lines: Vec<&str> = tail.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join(" / ")
}
