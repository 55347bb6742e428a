//! Frames of the other members, on their way to the driver.

use std::sync::Arc;

use sitegate_protocol::{Membership, ValidFrame};
use tokio::sync::mpsc;

/// Frames that wait for the driver, of each kind. When it is full, readers wait, and then the network does.
pub const FRAMES_WAITING_MAX: usize = 64;
/// Memberships from handshakes that wait for the driver.
const MEMBERSHIPS_WAITING_MAX: usize = 4;

/// Where frames from peers go: those that may pass a running commit, and all others.
#[derive(Clone, Debug)]
pub struct Inbox {
    prompt: mpsc::Sender<ValidFrame>,
    other: mpsc::Sender<ValidFrame>,
    memberships: mpsc::Sender<Arc<Membership>>,
}

/// What the driver takes frames from.
#[derive(Debug)]
pub struct Frames {
    /// Those for which [`ValidFrame::is_prompt`] holds.
    pub prompt: mpsc::Receiver<ValidFrame>,
    /// All others.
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

    /// Hands over a frame, and waits until there is room. False once the driver has ended.
    pub async fn put(&self, frame: ValidFrame) -> bool {
        let way = if frame.is_prompt() { &self.prompt } else { &self.other };
        way.send(frame).await.is_ok()
    }
}
