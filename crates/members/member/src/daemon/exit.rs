//! The daemon's exit codes.

use std::process::ExitCode;

/// An exit code with its meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The command has succeeded, or the daemon was asked to stop.
    Success,
    /// A fault of the host or the network prevented the start. A later attempt may succeed.
    Failed,
    /// The usage or the configuration is wrong. A restart does not help.
    Configuration,
    /// The store is missing or unusable. A restart does not help.
    Store,
    /// A commit failed (`EX_IOERR` of sysexits.h).
    Disk,
    /// The daemon must restart, and recover its state from peers (`EX_TEMPFAIL`).
    StartAgain,
}

impl Exit {
    /// The numeric exit code.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Failed => 1,
            Self::Configuration => 2,
            Self::Store => 3,
            Self::Disk => 74,
            Self::StartAgain => 75,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}
