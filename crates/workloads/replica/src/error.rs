//! Why a hook or an agent cannot continue.

use std::io;
use std::path::{Path, PathBuf};

use sitegate_api::RefusalCode;
use sitegate_host::durable::DurableError;

/// An error of a hook or an agent. Each text stands alone, because it ends up in one line of a log or a
/// problem.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error("cannot {operation} {}: {cause}", path.display())]
    File { operation: &'static str, path: PathBuf, cause: io::Error },
    #[error("cannot reach sitegated: {}", sitegate_host::causes::with_causes(.0))]
    Member(#[from] sitegate_api::Error),
    #[error("the quorum refused to store an attribute: {text}")]
    Refused { code: RefusalCode, text: String },
    #[error("no quorum has confirmed an attribute: {0}")]
    Unconfirmed(String),
    /// A verb of the recipe has failed. `code` is `None` if it was killed.
    #[error("the recipe's `{verb}` failed: {why}")]
    Verb { verb: &'static str, code: Option<i32>, why: String },
    /// The configuration or the state of the pair forbids the operation. The text names the remedy.
    #[error("{0}")]
    Blocked(String),
}

/// A result with an [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Wraps the error of `operation` on `path`.
    pub fn file(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::File { operation, path: path.to_owned(), cause }
    }
}

impl From<DurableError> for Error {
    fn from(DurableError { operation, path, source }: DurableError) -> Self {
        Self::File { operation, path, cause: source }
    }
}
