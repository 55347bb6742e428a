//! The deadman's state as the status and the checkers see it. It uses the client's types, which `status`
//! returns.

use sitegate_types::{Phase, Receipt, State};

use crate::fence::{Fence, FenceStep, ordinal};

/// The status of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View<'a> {
    /// The resource's state.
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

/// The kill that verifies a level's success counts as part of that level.
fn phase(step: &FenceStep) -> Phase {
    match step {
        FenceStep::Killing { .. } => Phase::Killing,
        FenceStep::Waiting => Phase::Waiting,
        FenceStep::Level { level, .. } | FenceStep::Verifying { level, .. } => Phase::Level(ordinal(*level)),
        FenceStep::Recording { .. } => Phase::Recording,
        FenceStep::Paused { .. } => Phase::Paused,
    }
}
