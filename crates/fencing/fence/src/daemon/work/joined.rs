//! Decides which processes may join a resource, and ends them when the resource is stopped.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use sitegate_deadman::ActionError;
use sitegate_fence_client::request::Reply;
use sitegate_fence_client::wire::Refusal;
use sitegate_host::causes::with_causes;
use sitegate_host::process::{self, Process};
use tracing::warn;

use crate::containment::{JoinError, ensure_killable};

/// Why a process does not join.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotJoined {
    #[error("{0}")]
    Refused(Refusal),
    #[error("it is already joining")]
    Busy,
    #[error("it is not visible to sitegate-fenced (another PID namespace?)")]
    Invisible,
    #[error("it has exited; only the process that opened the connection can join")]
    Ended,
    #[error("it does not run as the user that connected")]
    OtherUser,
    #[error("{0}")]
    Hold(io::Error),
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("{}", with_causes(.0))]
    Containment(JoinError),
}

impl From<Refusal> for NotJoined {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<NotJoined> for Reply {
    fn from(error: NotJoined) -> Self {
        match error {
            NotJoined::Refused(refusal) => Self::refused(refusal),
            error => Self::Error { why: format!("the process cannot join: {error}") },
        }
    }
}

/// The process, if it is still the one that connected and can be killed from here.
pub(crate) fn killable(process: Process, uid: u32) -> Result<Process, NotJoined> {
    // Held, so that the pid cannot be reused during the check.
    let _held = process::hold(process).map_err(NotJoined::Hold)?.ok_or(NotJoined::Ended)?;
    if process::user(process.pid) != Some(uid) {
        return Err(NotJoined::OtherUser);
    }
    ensure_killable(process).map_err(NotJoined::Containment)?;
    Ok(process)
}

/// The polling interval while joined processes are ending.
const POLL: Duration = Duration::from_millis(20);

/// The joined processes that a stop must end.
#[derive(Debug)]
pub(crate) struct JoinedProcesses {
    pub(crate) processes: BTreeSet<Process>,
    pub(crate) within: Duration,
}

impl JoinedProcesses {
    /// Sends SIGTERM to all, and waits until they have ended.
    ///
    /// # Errors
    /// Some processes did not end in time.
    pub(crate) async fn terminate(mut self) -> Result<(), ActionError> {
        for process in &self.processes {
            if let Err(error) = process::ask_to_end(*process) {
                warn!(pid = process.pid, "cannot send SIGTERM to the joined processes: {error}");
            }
        }
        let until = Instant::now() + self.within;
        loop {
            self.processes.retain(|process| {
                process::stat(process.pid).is_some_and(|stat| stat.process == *process && stat.alive())
            });
            let Some(first) = self.processes.first() else { return Ok(()) };
            if Instant::now() >= until {
                let count = self.processes.len();
                let name = process::name(first.pid);
                let within = self.within.as_millis();
                return Err(ActionError::new(format!(
                    "{count} joined processes did not exit within {within} ms of SIGTERM, including {} ({name})",
                    first.pid
                )));
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
