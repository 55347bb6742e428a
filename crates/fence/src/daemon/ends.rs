//! What happens aside, on its way back to the loop.

use sitegate_deadman::RunId;
use sitegate_fence_client::status::TestedResource;
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::process::Process;
use sitegate_sans_io::fence::End;
use tokio::sync::mpsc;

use super::asker::Asker;
use crate::pacemaker::Told;

/// How many ends of programs and kills may wait for the loop, which takes all that wait in one turn. Whoever comes to a full
/// queue waits for that turn.
pub(super) const ENDS_MAX: usize = 1024;

/// What happened aside.
#[derive(Debug)]
pub(super) enum Done {
    /// The end of something that the deadman has ordered.
    Run { resource: Name, run: RunId, end: End },
    /// The end of a look whether a resource runs: the exit code.
    Looked { resource: Name, run: RunId, found: Result<i32, String> },
    /// Something was seen in Pacemaker's CIB.
    Told(Told),
    /// The end of moving a process in.
    Joined(Joining, Result<(), String>),
    /// The end of a test.
    Tested(Asker, Vec<TestedResource>),
    /// Answers to these readers are written down.
    Read(Vec<Asker>, Vec<String>),
}

/// A process on its way into a resource.
#[derive(Clone, Debug)]
pub(super) struct Joining {
    pub(super) asker: Asker,
    pub(super) resource: Name,
    pub(super) process: Process,
    /// Whether it did not belong to it before.
    pub(super) new: bool,
    pub(super) token: Token,
}

/// Waits for a place, if all are taken, until the loop has looked: nothing that ended is forgotten.
pub(super) async fn tell(done: &mpsc::Sender<Done>, end: Done) {
    // The other end goes only when the daemon ends.
    let _ = done.send(end).await;
}
