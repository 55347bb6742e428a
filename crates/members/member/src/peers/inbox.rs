//! The queues that take frames from the other members to the event loop.

use std::sync::Arc;

use sitegate_protocol::{Membership, ValidFrame};
use tokio::sync::mpsc;

/// How many frames of each kind may wait for the event loop. When a queue is full, the readers wait, and TCP
/// pushes back.
pub const FRAMES_WAITING_MAX: usize = 64;
/// How many memberships from handshakes may wait for the event loop.
const MEMBERSHIPS_WAITING_MAX: usize = 4;

/// The sending ends of the queues: one for frames that may overtake a running commit, and one for all others.
#[derive(Clone, Debug)]
pub struct Inbox {
    prompt: mpsc::Sender<ValidFrame>,
    other: mpsc::Sender<ValidFrame>,
    memberships: mpsc::Sender<Arc<Membership>>,
}

/// The event loop's ends of the queues.
#[derive(Debug)]
pub struct Frames {
    /// The frames for which [`ValidFrame::is_prompt`] holds.
    pub prompt: mpsc::Receiver<ValidFrame>,
    /// All other frames.
    pub other: mpsc::Receiver<ValidFrame>,
    /// Newer memberships that members presented when they connected.
    pub memberships: mpsc::Receiver<Arc<Membership>>,
}

impl Inbox {
    /// An inbox with its other end.
    #[must_use]
    pub fn new() -> (Self, Frames) {
        let (prompt, prompt_frames) = mpsc::channel(FRAMES_WAITING_MAX);
        let (other, other_frames) = mpsc::channel(FRAMES_WAITING_MAX);
        let (memberships, presented) = mpsc::channel(MEMBERSHIPS_WAITING_MAX);
        let frames = Frames { prompt: prompt_frames, other: other_frames, memberships: presented };
        (Self { prompt, other, memberships }, frames)
    }

    /// Hands over a membership, if there is room. The next handshake brings it again.
    pub(super) fn present(&self, membership: Arc<Membership>) {
        let _ = self.memberships.try_send(membership);
    }

    /// Queues a frame, and waits if there is no room. False once the event loop has ended.
    pub async fn put(&self, frame: ValidFrame) -> bool {
        let way = if frame.is_prompt() { &self.prompt } else { &self.other };
        way.send(frame).await.is_ok()
    }
}
