//! Why a verb ends early.

use std::io;
use std::path::Path;

/// An error of a verb. Its text becomes the replica's problem.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The verb asks for the next remedy, with the exit code 3.
    #[error("the next remedy is needed")]
    Cannot,
    /// Anything else.
    #[error("{0}")]
    Failed(String),
}

/// A result with an [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

pub(crate) fn fail<T>(why: impl Into<String>) -> Result<T> {
    Err(Error::Failed(why.into()))
}

/// Names the operation of a system call.
pub(crate) trait On<T> {
    fn on(self, operation: &str, path: &Path) -> Result<T>;
}

impl<T, E: Into<io::Error>> On<T> for std::result::Result<T, E> {
    fn on(self, operation: &str, path: &Path) -> Result<T> {
        self.map_err(|error| {
            Error::Failed(format!("cannot {operation} {}: {}", path.display(), error.into()))
        })
    }
}
