//! The pump around the deadman, and the questions that several parts of the daemon ask it.

use sitegate_deadman::State;
use sitegate_fence_client::wire::{Activity, Name, Token};
use sitegate_sans_io::FencePump;

use super::socket::requester::Requester;

pub(super) type Pump = FencePump<Requester>;

/// Whether nothing is armed or being fenced.
pub(super) fn is_idle(pump: &Pump) -> bool {
    pump.deadman().views().all(|(_, view)| view.state == State::Unarmed)
}

/// Whether the resource is known, and neither armed nor being fenced.
pub(super) fn is_unarmed(pump: &Pump, name: &Name) -> bool {
    pump.view(name).is_some_and(|view| view.state == State::Unarmed)
}

/// The token and the activity of an armed resource.
pub(super) fn activity(pump: &Pump, name: &Name) -> Option<(Token, Activity)> {
    let State::Armed { token, activity, .. } = pump.view(name)?.state else { return None };
    Some((token, activity))
}
