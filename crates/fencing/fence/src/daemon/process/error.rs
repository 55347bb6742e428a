//! Why the daemon does not run.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use sitegate_host::durable::DurableError;
use sitegate_host::lock::LockError;
use sitegate_host::spawn::KernelError;

use crate::containment::ContainmentError;
use crate::watchdog::device::WatchdogError;

/// Why the daemon could not start, or could not continue.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// Another daemon uses the same directory.
    #[error(transparent)]
    Locked(#[from] LockError),
    /// A directory or file cannot be used.
    #[error(transparent)]
    File(#[from] DurableError),
    /// Containment cannot be set up.
    #[error(transparent)]
    Containment(#[from] ContainmentError),
    /// The kernel lacks what running and killing programs needs.
    #[error(transparent)]
    Kernel(#[from] KernelError),
    /// The watchdog cannot be used.
    #[error(transparent)]
    Watchdog(Arc<WatchdogError>),
    /// The socket cannot be made.
    #[error("cannot listen on {}", path.display())]
    Socket {
        /// The socket.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Another system call has failed.
    #[error("cannot {what}")]
    Machine {
        /// The operation.
        what: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// A part of the daemon is gone, which is a bug.
    #[error("{0} has ended")]
    Gone(&'static str),
}

impl DaemonError {
    pub(crate) fn machine(what: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Machine { what, source }
    }
}
