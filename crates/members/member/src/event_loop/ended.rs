//! Why the loop has ended.

use crate::store::CommitError;

/// Why the loop has ended.
#[derive(Debug, thiserror::Error)]
pub enum Ended {
    /// The daemon was asked to stop.
    #[error("stopped on request")]
    Stopped,
    /// A commit failed: nothing of this process can be trusted any more.
    #[error("exiting after a failed commit")]
    Commit(#[from] CommitError),
    /// The member cannot commit, and an operator has attested it dead.
    #[error("exiting: this site cannot commit, and an operator has attested it dead")]
    StoodDown,
    /// The thread that commits is gone.
    #[error("the commit thread has exited")]
    DiskGone,
    /// The protocol requires a restart, to recover its state from peers.
    #[error("this member's state may be stale: restarting to recover state from peers")]
    StartAgain,
    /// The clock's alarm does not work.
    #[error("the timer failed")]
    Alarm(#[from] std::io::Error),
}
