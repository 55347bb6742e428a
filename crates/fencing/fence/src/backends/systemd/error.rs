//! Why an operation on units has failed. The process that talks to systemd prints the text, and the daemon
//! quotes it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use sitegate_host::causes::with_causes;
use sitegate_host::durable::DurableError;

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum SystemdError {
    #[error(
        "cannot reach systemd over the system's message bus: {0}; is dbus.service (or dbus-broker.service) up?"
    )]
    Connect(Arc<zbus::Error>),
    /// systemd did not answer in time.
    #[error("systemd does not answer: it hangs or is busy; see its log (journalctl _PID=1)")]
    Silent,
    /// A call has failed, or its answer is not understood. `about` is the method or the unit.
    #[error("{about}: {why}")]
    Call { about: String, why: String },
    #[error("cgroup v2 is not mounted")]
    NoCgroups,
    #[error(
        "systemd's control groups are not visible here: it must use cgroup v2, and sitegate-fenced must share its cgroup namespace"
    )]
    CgroupsInvisible,
    #[error("{}: {error}", .path.display())]
    Cgroup { path: PathBuf, error: Arc<io::Error> },
    #[error("cannot read {}: {error}", .path.display())]
    Ledger { path: PathBuf, error: Arc<io::Error> },
    /// The ticket's file or the ledger cannot be written.
    #[error("{}", with_causes(&**.0))]
    File(Arc<DurableError>),
    /// systemd answers, but the units are not in the required state. Each finding is a sentence.
    #[error("{}", .0.join("; "))]
    Units(Vec<String>),
    /// systemd has stopped answering after this error.
    #[error("{0}; then {silent}", silent = Self::Silent)]
    FellSilent(Box<Self>),
}

impl SystemdError {
    pub(super) fn call(about: &str, why: impl std::fmt::Display) -> Self {
        Self::Call { about: about.to_owned(), why: why.to_string() }
    }
}

impl From<DurableError> for SystemdError {
    fn from(error: DurableError) -> Self {
        Self::File(Arc::new(error))
    }
}
