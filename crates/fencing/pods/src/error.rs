//! The error type.

use std::io;
use std::path::{Path, PathBuf};

/// The variable that the chart sets to the UID of the node pod.
pub(crate) const POD_UID_VARIABLE: &str = "SITEGATE_POD_UID";

/// Why pods cannot be started or proven dead.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation has failed.
    #[error("cannot {operation} {}: {cause}", path.display())]
    File {
        /// The operation.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        cause: io::Error,
    },
    /// The daemon does not know its own pod.
    #[error("{POD_UID_VARIABLE} is not set: the driver works only in the chart's node pod")]
    NoPod,
    /// This pod's own control group was not found, so the absence of another pod's would prove nothing.
    #[error("this pod's own control group is not in the cgroup v2 tree under {}, so no pod can be proven dead", .0.display())]
    OwnGroupMissing(PathBuf),
    /// The kernel is too old.
    #[error("control groups have no cgroup.kill here: Linux 5.14 or later is needed")]
    NoKill,
    /// The kernel may still write to this volume.
    #[error("{0} is still mounted on the node")]
    Mounted(String),
    /// Process 1 is the pod's own.
    #[error(
        "`shared-drivers` and `unmounted` need a node pod with hostPID, which it has only if a plan has a `reboot` level"
    )]
    NoHostProcesses,
    /// The pods with these UIDs still have processes.
    #[error("processes are left in the pods {0}")]
    Survivors(String),
}

impl Error {
    pub(crate) fn file(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |cause| Self::File { operation, path: path.to_owned(), cause }
    }
}
