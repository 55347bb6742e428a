//! Whether another site would take a ticket that this site gives up voluntarily
//! (docs/dev/protocol.md, "Voluntary stops").

use alloc::collections::BTreeSet;

use sitegate_mutant::planted;
use sitegate_types::Now;

use super::poll::Poll;
use super::ticket::Local;
use crate::ids::{MemberId, TicketName};
use crate::member::conditions::could_take;
use crate::member::context::Context;
use crate::message::RequestId;
use crate::refusal::TicketRefusal;
use crate::timer::Soonest;

/// The part of the gate that this site can check alone: it could give a receipt for `ticket` and its
/// followers, and the registers would let `site` start them. `down` are the followers that the move is to cure.
pub(crate) fn may_hand_over(
    cx: &Context,
    now: Now,
    ticket: &TicketName,
    site: MemberId,
    fence_up: bool,
    down: &[TicketName],
) -> bool {
    let rules = cx.rules(now);
    rules.group(ticket, cx.me()).all(|name| {
        (cx.own_state(name, fence_up).no_receipt().is_none() || planted!(LeavesWithoutReceipt))
            && could_take(cx, now, name, site)
    }) && rules.is_after_met(ticket, (cx.me(), site), down)
}

/// Asks `site` once, and returns the id of the question.
pub(crate) fn ask(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    site: MemberId,
) -> RequestId {
    let poll = local.poll.insert(Poll::new(cx, now.boot));
    poll.send(cx, now, ticket, site);
    poll.id
}

/// Polls the `successors` during a drill, until the lease ends. Returns false once all of them have refused.
pub(crate) fn has_taker(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    successors: &BTreeSet<MemberId>,
) -> bool {
    let poll = local.poll.get_or_insert_with(|| Poll::new(cx, now.boot));
    // After the deadline, further checks would only delay the takeover.
    if local.state.tenure().is_some() {
        poll.repeat(cx, now, ticket, successors);
    }
    successors.iter().any(|site| poll.answers_of(*site).all(|refusal| refusal.is_none()))
}

/// Whether this site has released `ticket` for another site, and that site refuses it. Silence proves
/// nothing, since only the link between the two may be down. The first question waits for one step, by which
/// a willing site has usually acquired the ticket.
pub(crate) fn has_target_dropped_out(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    soonest: &mut Soonest,
) -> bool {
    let me = cx.me();
    let ownership = cx.ownership(ticket);
    let intent =
        cx.intent(ticket).filter(|it| ownership.held().is_none() && it.displaces(me, ownership.token()));
    let Some(target) = intent.and_then(|it| it.wanted.preferred()?).filter(|site| *site != me) else {
        local.poll = None;
        return false;
    };
    let first = now.boot.plus(cx.settings.step());
    let poll = local.poll.get_or_insert_with(|| Poll::new(cx, first));
    poll.repeat(cx, now, ticket, &[target].into());
    soonest.boot(poll.next);
    // These two refusals end by themselves, or would apply to this site too.
    let is_final = |why: TicketRefusal| !matches!(why, TicketRefusal::Dependency | TicketRefusal::Resting);
    poll.answers_of(target).flatten().any(is_final) && !planted!(DroppedTargetAwaited)
}
