//! A membership or configuration whose proposer has gone is completed by the members that accepted it
//! (docs/dev/membership.md, "The configuration").

use alloc::vec::Vec;

use sitegate_types::Now;

use crate::key::Key;
use crate::member::consensus::proposer::Proposer;
use crate::member::consensus::round::Aim;
use crate::member::context::Context;
use crate::revision::Revision;
use crate::timer::Timer;

/// Sets the timer for completing such values. It leaves their proposer, and members with lower ids, time to
/// finish first.
pub(crate) fn watch(cx: &mut Context, now: Now) {
    if cx.votes() && !registers(cx).is_empty() {
        let turn = cx.settings.members.keys().filter(|id| **id <= cx.me()).count();
        cx.timers.set_boot(Timer::Unfinished, now.boot.plus(cx.asks_again().times(turn as u64)));
    }
}

pub(crate) fn complete(cx: &mut Context, proposer: &mut Proposer, now: Now) {
    for key in registers(cx) {
        proposer.begin(cx, now, &key, 0, Aim::Complete);
    }
    watch(cx, now);
}

/// The registers in which this member has accepted a membership or configuration that may have lost its
/// proposer.
pub(crate) fn registers(cx: &Context) -> Vec<Key> {
    let accepted = |key| cx.memory.accepted(key).map(|accepted| &accepted.value);
    let members = accepted(&Key::Identities)
        .is_some_and(|value| value.membership().is_some() && cx.is_next_epoch(value));
    let configuration = accepted(&Revision::CURRENT).is_some() && !cx.is_chosen(&Revision::CURRENT);
    members.then_some(Key::Identities).into_iter().chain(configuration.then_some(Revision::CURRENT)).collect()
}
