//! How the daemon's watch over a program ends.

use std::time::Duration;

use sitegate_backend::program::{Abort, Exited, ProgramError};

use crate::keeper::Report;

/// How a watch ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Reported(Report),
    /// The keeper was killed: by a fence, mostly.
    Died,
    Overrun(Duration),
    Cancelled,
}

impl Ending {
    pub(super) fn succeeded(&self) -> bool {
        *self == Self::Reported(Report::Exited(0))
    }

    pub(super) fn judge(self, tail: String) -> Result<Exited, ProgramError> {
        let how = match self {
            Self::Reported(Report::Exited(code)) => return Ok(Exited { code, tail }),
            Self::Reported(Report::Signalled(signal)) => Abort::Signalled(signal),
            Self::Reported(Report::Refused(why)) => Abort::Refused(why),
            Self::Reported(Report::NotStarted(why)) => Abort::NotStarted(why),
            Self::Died => Abort::Killed,
            Self::Overrun(within) => Abort::Overrun(within),
            Self::Cancelled => Abort::Cancelled,
        };
        Err(ProgramError::Aborted { how, tail })
    }
}
