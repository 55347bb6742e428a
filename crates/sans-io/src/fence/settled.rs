//! When a fence daemon can start anew at no cost.

use sitegate_deadman::{Phase, State};

/// Whether a resource is neither on its way to being armed nor to being fenced in the time that others leave for that. Where the disk `writes`
/// nothing any more, no receipt comes.
pub(super) const fn is_settled(state: &State, writes: bool) -> bool {
    match state {
        State::Unarmed | State::Armed { .. } => true,
        State::Arming { .. } => false,
        State::Fencing { rounds, phase, .. } => {
            *rounds > 0 || matches!(phase, Phase::Paused) || (matches!(phase, Phase::Recording) && !writes)
        }
    }
}
