//! The ways in which the daemon's wait for a program ends.

use std::time::Duration;

use sitegate_backend::program::{Abort, Exited, ProgramError};

use crate::keeper::Fate;

/// How the wait for a program ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Reported(Fate),
    /// The keeper was killed.
    Died,
    Overrun(Duration),
    Cancelled,
}

impl Ending {
    pub(super) fn succeeded(&self) -> bool {
        *self == Self::Reported(Fate::Exited(0))
    }

    pub(super) fn judge(self, tail: String) -> Result<Exited, ProgramError> {
        let how = match self {
            Self::Reported(Fate::Exited(code)) => return Ok(Exited { code, tail }),
            Self::Reported(Fate::Signalled(signal)) => Abort::Signalled(signal),
            Self::Reported(Fate::Refused(why)) => Abort::Refused(why),
            Self::Reported(Fate::NotStarted(why)) => Abort::NotStarted(why),
            Self::Died => Abort::Killed,
            Self::Overrun(within) => Abort::Overrun(within),
            Self::Cancelled => Abort::Cancelled,
        };
        Err(ProgramError::Aborted { how, tail })
    }
}
