//! The errors of certificate commands.

use std::io;
use std::path::PathBuf;

use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::{ConfigError, Diagnostic};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// Why a command on certificates failed.
#[derive(Debug, thiserror::Error)]
pub enum PkiError {
    /// A file is missing, in the way or invalid. This is the caller's fault.
    #[error(transparent)]
    Input(#[from] ConfigError),
    /// A file could not be written. This is the machine's fault.
    #[error("cannot {operation} {}", path.display())]
    Write {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The results could not be shown.
    #[error("cannot write the output")]
    Output(#[source] io::Error),
    /// A certificate, key or list could not be generated. This is a bug.
    #[error("cannot create the {what}")]
    Make {
        /// The object that was being generated.
        what: &'static str,
        /// The cause.
        source: rcgen::Error,
    },
    /// The system provided no random numbers. This is the machine's fault.
    #[error("the system provides no random numbers")]
    NoRandomness,
}

impl From<Diagnostic> for PkiError {
    fn from(diagnostic: Diagnostic) -> Self {
        Self::Input(diagnostic.into())
    }
}

impl PkiError {
    pub(super) fn making(what: &'static str) -> impl FnOnce(rcgen::Error) -> Self {
        move |source| Self::Make { what, source }
    }
}

impl From<PkiError> for Failure {
    fn from(error: PkiError) -> Self {
        match error {
            PkiError::Input(error) => error.into(),
            error => Self::new(Exit::Failed, with_causes(&error)),
        }
    }
}
