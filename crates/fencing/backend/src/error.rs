//! Why an operation of a back end has failed.

use std::error::Error;

use crate::program::{AdoptError, Exited, ProgramError};
use crate::verb::Verb;

/// Why a hook or level has failed. The text goes into the log and into replies, without the error's sources.
#[derive(Debug, thiserror::Error)]
pub enum BackendError {
    /// The back end's program did not run to its end.
    #[error(transparent)]
    Program(#[from] ProgramError),
    /// The back end's program exited with a code that means failure.
    #[error("{0}")]
    Exited(Exited),
    /// A running process tree was not taken into the containment.
    #[error(transparent)]
    Adopt(#[from] AdoptError),
    /// One of several hooks or levels has failed.
    #[error("{subject}: {cause}")]
    Step {
        /// The subject of the hook or level.
        subject: String,
        /// The error of the failed step.
        cause: Box<Self>,
    },
    /// The daemon has cancelled the attempt.
    #[error("was cancelled")]
    Cancelled,
    /// The back end lacks the operation, or this program has only its settings.
    #[error("driver \"{backend}\" cannot {verb} here")]
    Unsupported {
        /// The back end's name.
        backend: &'static str,
        /// The operation.
        verb: Verb,
    },
    /// An error of the back end's own type.
    #[error(transparent)]
    Other(Box<dyn Error + Send + Sync>),
}

impl BackendError {
    /// Why the back end's program did not run to its end, if that is the cause.
    #[must_use]
    pub fn program(&self) -> Option<&ProgramError> {
        match self {
            Self::Program(error) => Some(error),
            Self::Step { cause, .. } => cause.program(),
            _ => None,
        }
    }

    /// Wraps an error of the back end's own type.
    pub fn other(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Other(error.into())
    }
}
