//! The rest: a site declines a ticket for a while after it has handed it over for a failed start or health
//! check (docs/dev/protocol.md, "Resting").

use sitegate_mutant::planted;
use sitegate_types::{Guard, Now, Span};

use super::readiness::{self, CHECK_AGAIN};
use super::ticket::{Local, Readiness};
use crate::attributes::Occasion;
use crate::durable::Record;
use crate::ids::{Ballot, TicketName};
use crate::member::context::Context;
use crate::timer::Soonest;

/// The longest pause between two checks of a resting site. Each failure is logged, and a repair can take
/// hours.
const CHECK_PAUSE_MAX: Span = Span::from_secs(30);
/// How long a site retries at once after refused armings, whose cause may be momentary.
const RETRIED_FOR: Span = Span::from_secs(1);
/// How many heartbeats the rest after a refused arming lasts.
const BRIEF_HEARTBEATS: u64 = 10;

/// Begins a rest. It is durable, so that a restart does not bring the ticket back.
pub(crate) fn begin(cx: &mut Context, now: Now, ticket: &TicketName, local: &mut Local) {
    local.resting = Some(now);
    local.rests_briefly = false;
    cx.write(Record::Resting(ticket.clone(), Some(intent_version(cx, ticket))));
}

/// Handles a refused arming. If refusals persist, begins a rest just long enough for another site to take the
/// ticket.
pub(crate) fn after_refusal(now: Now, local: &mut Local) {
    if now.certainly_past(*local.refused_since.get_or_insert(now), RETRIED_FOR) {
        local.resting = Some(now);
        local.rests_briefly = true;
    }
}

/// Ends the rest, if there is one.
pub(crate) fn end(cx: &mut Context, ticket: &TicketName, local: &mut Local) {
    if local.resting.take().is_some() {
        cx.write(Record::Resting(ticket.clone(), None));
    }
}

/// Ends the rest after a command, after `check-hold`, or once the `before-acquire` check passes again.
pub(crate) fn step(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    fence_up: bool,
    soonest: &mut Soonest,
) {
    let Some(since) = local.resting else { return };
    let hold = cx.settings.local.get(ticket).map_or(Span::ZERO, |local| local.check_hold);
    let hold = if local.rests_briefly { cx.settings.timing.heartbeat.times(BRIEF_HEARTBEATS) } else { hold };
    let began_under = cx.memory.durable().resting.get(ticket);
    let is_commanded = began_under.is_some_and(|&version| version != intent_version(cx, ticket));
    let checks =
        may_end_early(cx, now, ticket) && cx.hindrance(now, ticket, fence_up, Occasion::Held).is_none();
    if is_commanded
        || now.certainly_past(since, hold)
        || (checks && passes_again(cx, now, ticket, local, since, soonest))
    {
        end(cx, ticket, local);
    } else {
        soonest.guard(Guard::after(since, hold), now);
    }
}

/// Whether this site has a check, and passing it ends the rest.
pub(crate) fn may_end_early(cx: &Context, now: Now, ticket: &TicketName) -> bool {
    cx.rules(now).may_end_rest(ticket, cx.me()) && cx.check(ticket).is_some() && !planted!(RestOutlastsCheck)
}

/// Whether the newest token of `ticket` is this site's.
pub(crate) fn was_last_holder(cx: &Context, ticket: &TicketName) -> bool {
    Ballot::of(cx.ownership(ticket).token()).is_of(cx.me())
}

/// Runs the check at growing intervals, but at once if a member asks whether this site would take the ticket.
/// Returns whether it has passed.
fn passes_again(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    since: Now,
    soonest: &mut Soonest,
) -> bool {
    if let Readiness::Failed(at) = local.readiness {
        let next = at.boot.plus(at.boot.since(since.boot).divided(4).clamp(CHECK_AGAIN, CHECK_PAUSE_MAX));
        if now.boot < next && local.askers.is_empty() {
            soonest.boot(next);
            return false;
        }
    }
    readiness::is_ready(cx, now, ticket, local, soonest)
}

pub(crate) fn intent_version(cx: &Context, ticket: &TicketName) -> u64 {
    cx.intent(ticket).map_or(0, |intent| intent.version)
}
