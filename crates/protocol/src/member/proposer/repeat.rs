//! What a round says again while it is not answered.

use alloc::sync::Arc;

use sitegate_mutant::planted;

use super::Proposer;
use crate::ids::Ballot;
use crate::key::Key;
use crate::member::context::Context;
use crate::member::round::{Phase, Round};
use crate::message::Body;
use crate::ownership::Ownership;
use crate::timer::Timer;
use crate::value::Value;
use sitegate_types::{Now, Span};

/// Repetitions of an outbid Prepare before a higher ballot is tried: a quorum may agree all the same.
const PREPARES_MAX: u32 = 3;
/// Repetitions of an outbid Accept: it may be chosen already, so giving up costs more.
const ACCEPTS_MAX: u32 = 12;

/// Rounds that a member gets through in a millisecond, at least.
const ROUNDS_PER_MS: usize = 4;

impl Proposer {
    /// How long to wait for an answer before asking again. With many rounds under way it takes longer, and asking again would take
    /// everybody longer still.
    pub(super) fn patience(&self, cx: &Context) -> Span {
        let busy = self.rounds.len() / ROUNDS_PER_MS;
        cx.settings.timing.retry().plus(Span::from_millis(busy as u64))
    }

    /// Sends again what was not answered by the process that runs today; while heartbeats are `barred`, nothing that would renew a
    /// lease. False if the round was outbid and is still not through, or its wish was: it is to begin anew.
    pub(in crate::member) fn repeat(&mut self, cx: &mut Context, now: Now, key: &Key, barred: bool) -> bool {
        if self.has_lost_its_wish(cx, key) {
            return false;
        }
        let Some(round) = self.rounds.get_mut(key) else { return true };
        round.repeats = round.repeats.saturating_add(1);
        let patience = if round.is_accepting() { ACCEPTS_MAX } else { PREPARES_MAX };
        if !round.nacks.is_empty() && round.repeats >= patience {
            return false;
        }
        let answered = round.agreed(cx);
        if let Some(body) = repetition(cx, now, key, round, barred) {
            for to in Arc::clone(&cx.settings).members.keys().filter(|id| !answered.contains(id)) {
                cx.send(*to, body.clone());
            }
        }
        // Where it is parked it is answered without being asked again; only a restart there needs a reminder.
        let is_parked = !round.leased.is_empty();
        let patience = self.patience(cx);
        let pause = if is_parked { patience.max(cx.settings.timing.heartbeat) } else { patience };
        cx.timers.set_boot(Timer::Round(key.clone()), now.boot.plus(pause));
        true
    }

    /// Whether the wish that a tenure was proposed with is outbid: whoever knows that votes for neither.
    fn has_lost_its_wish(&self, cx: &Context, key: &Key) -> bool {
        let Key::Ownership(ticket) = key else { return false };
        let Some(wish) = self.round(key).and_then(Round::wish) else { return false };
        let key = Key::Intent(ticket.clone());
        let is_open = self.round(&key).is_some_and(|round| round.ballot == wish)
            && cx.memory.accepted(&key).is_some_and(|accepted| accepted.ballot == wish);
        !is_open && cx.memory.chosen_at(&key) != Some(wish)
    }
}

/// What a round says again; nothing where it would renew a lease that is barred.
fn repetition(cx: &Context, now: Now, key: &Key, round: &mut Round, barred: bool) -> Option<Body> {
    let (ballot, rank) = (round.ballot, round.rank);
    match &mut round.phase {
        Phase::Preparing(_) => Some(Body::Prepare { key: key.clone(), ballot, rank }),
        Phase::Accepting { value, votes, wish } => {
            let tenure = value.ownership().and_then(Ownership::held).is_some_and(|t| t.site == cx.me());
            if barred && tenure {
                return None;
            }
            let attempt = votes.begin_attempt(now);
            if let Value::Ownership(Ownership::Held(tenancy)) = value
                && planted!(TwoValues)
            {
                tenancy.takeovers.count += 1;
            }
            // Once the wish is chosen, whoever has not voted for it is told of it.
            let is_chosen = |wish: &Ballot| {
                key.ticket().is_some_and(|t| cx.memory.chosen_at(&Key::Intent(t.clone())) == Some(*wish))
            };
            let wish = wish.filter(|wish| !is_chosen(wish));
            Some(Body::Accept { key: key.clone(), ballot, value: value.clone(), attempt, wish })
        }
    }
}
