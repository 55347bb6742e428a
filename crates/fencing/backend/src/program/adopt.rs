//! Why a running process tree was not taken into the containment.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use sitegate_host::causes::with_causes;

/// Why [`Runner::adopt`](super::Runner::adopt) has failed.
#[derive(Debug, thiserror::Error)]
pub enum AdoptError {
    /// The file is missing, or its process has ended.
    #[error("cannot adopt a process: {} does not name a running process", .0.display())]
    NotRunning(PathBuf),
    /// The file's process has ended, and its id is in use again.
    #[error("cannot adopt process {pid}: it started after {} was written, so that file is stale", file.display())]
    Stale {
        /// The PID file.
        file: PathBuf,
        /// The process that has the id now.
        pid: i32,
    },
    /// The file cannot be read, or is a symbolic link.
    #[error("cannot adopt a process: cannot read {}: {why}", file.display())]
    Unreadable {
        /// The PID file.
        file: PathBuf,
        /// The kernel's error.
        why: io::Error,
    },
    /// The process belongs to another user than the file. Otherwise the file's owner could have any process
    /// killed.
    #[error("cannot adopt process {pid}: {} belongs to user {owner}, but the process does not", file.display())]
    OtherUser {
        /// The PID file.
        file: PathBuf,
        /// The file's owner.
        owner: u32,
        /// The process that the file names.
        pid: i32,
    },
    /// The containment cannot take the process, or the lease has ended.
    #[error("cannot adopt process {pid}: {}", with_causes(&**why))]
    Refused {
        /// The process that the file names.
        pid: i32,
        /// The cause.
        why: Box<dyn Error + Send + Sync>,
    },
    /// The work could not begin, or hangs in the kernel.
    #[error("cannot adopt a process: {0}")]
    Unfinished(io::Error),
}
