//! The rest of a site that has handed a ticket over after a failed start or health check (docs/dev/protocol.md, "Resting").

use sitegate_mutant::planted;
use sitegate_types::{Guard, Now, Span};

use super::readiness::{self, CHECK_AGAIN};
use super::ticket::{Local, Readiness};
use crate::durable::Record;
use crate::ids::{Ballot, TicketName};
use crate::member::context::Context;
use crate::timer::Soonest;

/// The longest pause between two checks of a resting site. Each failure is logged, and a repair can take hours.
const CHECK_PAUSE_MAX: Span = Span::from_secs(30);
/// How long a site tries again at once after refused armings: the cause may be momentary.
const RETRIED_FOR: Span = Span::from_secs(1);
/// How many heartbeats the rest after a refused arming lasts.
const BRIEF_HEARTBEATS: u64 = 10;

/// Begins a rest. It is durable, so that a restart does not bring the ticket back.
pub(crate) fn begin(cx: &mut Context, now: Now, ticket: &TicketName, local: &mut Local) {
    (local.resting, local.rests_briefly) = (Some(now), false);
    cx.write(Record::Resting(ticket.clone(), Some(intent_version(cx, ticket))));
}

/// The fence daemon has refused an arming. If that lasts, begins a rest that is just long enough for another site to take the ticket.
pub(crate) fn after_refusal(now: Now, local: &mut Local) {
    if now.certainly_past(*local.refused_since.get_or_insert(now), RETRIED_FOR) {
        (local.resting, local.rests_briefly) = (Some(now), true);
    }
}

/// Ends the rest, if there is one.
pub(crate) fn end(cx: &mut Context, ticket: &TicketName, local: &mut Local) {
    if local.resting.take().is_some() {
        cx.write(Record::Resting(ticket.clone(), None));
    }
}

/// Ends the rest after a command, after `check-hold`, or once the check before acquiring passes again.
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
    let checks = may_end_early(cx, ticket) && cx.refusal(ticket, false, fence_up).is_none();
    if is_commanded
        || now.certainly_past(since, hold)
        || (checks && passes_again(cx, now, ticket, local, since, soonest))
    {
        end(cx, ticket, local);
    } else {
        soonest.guard(Guard::after(since, hold), now);
    }
}

/// Whether a passed check ends the rest. The check may test something else than what has failed, so it counts only where the
/// ticket cannot bounce: once another site has taken it, not for a failback, and while one takeover remains for the loss of a site.
pub(crate) fn may_end_early(cx: &Context, ticket: &TicketName) -> bool {
    let (Some(terms), Some(intent)) = (cx.settings.tickets.get(ticket), cx.intent(ticket)) else {
        return false;
    };
    let fails_back = terms.failback && intent.wanted.preferred() == Some(Some(cx.me()));
    let takeovers = cx.ownership(ticket).takeovers().under(intent.version).count;
    let may_bounce = fails_back || takeovers.saturating_add(1) >= terms.takeover_limit;
    let is_harmless = !was_last_holder(cx, ticket) && (!may_bounce || planted!(RestBounces));
    is_harmless && cx.check(ticket).is_some() && !planted!(RestOutlastsCheck)
}

/// Whether the newest token of `ticket` is this site's.
pub(crate) fn was_last_holder(cx: &Context, ticket: &TicketName) -> bool {
    Ballot::of(cx.ownership(ticket).token()).is_of(cx.me())
}

/// Runs the check ever less often, but at once for a member that asks whether this site would take the ticket.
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

fn intent_version(cx: &Context, ticket: &TicketName) -> u64 {
    cx.intent(ticket).map_or(0, |intent| intent.version)
}
