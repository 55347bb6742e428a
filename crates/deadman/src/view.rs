//! What can be seen of the deadman from outside: for status, and for checkers. In the client's types, since `status` shows the
//! same.

use sitegate_types::{Phase, Receipt, State};

use crate::fence::{Fence, FenceStep, ordinal};

/// A resource as it stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View<'a> {
    /// What it does.
    pub state: State,
    /// The last receipt.
    pub receipt: Option<&'a Receipt>,
}

pub(crate) fn fencing(fence: &Fence) -> State {
    State::Fencing {
        token: fence.token(),
        reason: fence.reason().clone(),
        began: fence.began(),
        rounds: fence.rounds(),
        phase: phase(fence.step()),
    }
}

/// Making sure after a level that nothing is left still belongs to that level.
fn phase(step: &FenceStep) -> Phase {
    match step {
        FenceStep::Killing { .. } => Phase::Killing,
        FenceStep::Waiting => Phase::Waiting,
        FenceStep::Level { level, .. } | FenceStep::Verifying { level, .. } => Phase::Level(ordinal(*level)),
        FenceStep::Recording { .. } => Phase::Recording,
        FenceStep::Paused { .. } => Phase::Paused,
    }
}
