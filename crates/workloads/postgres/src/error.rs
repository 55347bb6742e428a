//! Why a hook or the agent cannot continue.

use std::io;
use std::path::{Path, PathBuf};

use sitegate_host::durable::DurableError;
use sitegate_host::text::one_line;

/// An error of a hook or the agent. Each text stands alone, because it ends up in one line of a log or a
/// problem.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot {operation} {}: {cause}", path.display())]
    File { operation: &'static str, path: PathBuf, cause: io::Error },
    #[error("{program} failed: {}", last_words(.output))]
    Program { program: &'static str, output: String },
    #[error("PostgreSQL is not running")]
    NotRunning,
    #[error("PostgreSQL is starting or stopping")]
    NotReady,
    #[error("PostgreSQL has no connection left")]
    Full,
    #[error("PostgreSQL would not start again: {0}")]
    WouldNotStart(String),
    #[error(
        "the restored server has replayed all WAL in the archive without reaching its target; restore it to an earlier one"
    )]
    ShortOfTarget,
    #[error("{0} does not answer")]
    Silent(&'static str),
    #[error("PostgreSQL: {}", sitegate_host::causes::with_causes(.0))]
    Sql(#[from] tokio_postgres::Error),
    #[error("cannot understand {what}: {text:?}")]
    Unexpected { what: &'static str, text: String },
    #[error(transparent)]
    Replica(#[from] sitegate_replica::error::Error),
    /// The configuration or the state of the pair forbids the operation. The text names the remedy.
    #[error("{0}")]
    Blocked(String),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub(crate) fn file(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::File { operation, path: path.to_owned(), cause }
    }
}

impl From<DurableError> for Error {
    fn from(DurableError { operation, path, source }: DurableError) -> Self {
        Self::File { operation, path, cause: source }
    }
}

/// The first error of a PostgreSQL program, or else its last line.
fn last_words(output: &str) -> String {
    let first = |words: &[&str]| {
        output.lines().find_map(|line| words.iter().find_map(|word| Some(line.split_once(word)?.1)))
    };
    let cause = match first(&["error: ", "ERROR: ", "FATAL: "]) {
        // The server names the mistake in a configuration file in an earlier line.
        Some(summary) if summary.ends_with("contains errors") => first(&["LOG: "]).or(Some(summary)),
        cause => cause,
    };
    let line = cause.or_else(|| output.lines().rfind(|line| !line.trim().is_empty()));
    one_line(line.unwrap_or("no output").trim()).into_owned()
}
