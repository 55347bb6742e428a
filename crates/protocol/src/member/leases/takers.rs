//! Whether another site would take a ticket that this site gives up of its own accord (docs/dev/protocol.md, "Voluntary stops").

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now};

use super::ticket::Local;
use crate::ids::{MemberId, TicketName};
use crate::member::conditions::could_take;
use crate::member::context::Context;
use crate::message::{Body, RequestId};
use crate::refusal::Refusal;
use crate::timer::Soonest;

/// How many tickets of one group a site is asked about. The others are judged by the registers alone.
const ASKED_MAX: usize = 64;

/// The question to other sites whether they would take a ticket and its followers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Poll {
    id: RequestId,
    /// When the question is repeated.
    next: Boot,
    /// How many tickets each site was asked about.
    asked: usize,
    /// The latest answers.
    answers: Vec<(MemberId, TicketName, Option<Refusal>)>,
}

impl Poll {
    fn new(cx: &mut Context, next: Boot) -> Box<Self> {
        Box::new(Self { id: cx.request_id(), next, asked: 0, answers: Vec::new() })
    }

    fn send(&mut self, cx: &mut Context, ticket: &TicketName, site: MemberId) {
        let group: Vec<TicketName> = group(cx, ticket).take(ASKED_MAX).cloned().collect();
        self.asked = group.len();
        group.into_iter().for_each(|ticket| cx.send(site, Body::Willing { ticket, id: self.id }));
    }

    /// Asks `sites` once per heartbeat.
    fn repeat(&mut self, cx: &mut Context, now: Now, ticket: &TicketName, sites: &BTreeSet<MemberId>) {
        if now.boot >= self.next {
            self.next = now.boot.plus(cx.settings.timing.heartbeat);
            sites.iter().for_each(|site| self.send(cx, ticket, *site));
        }
    }

    /// Records an answer about `ticket`, which is `leader` or follows it. False if it belongs to another question.
    pub(crate) fn record(
        &mut self,
        (from, id): (MemberId, RequestId),
        (ticket, leader): (&TicketName, &TicketName),
        refusal: Option<Refusal>,
    ) -> bool {
        if id == self.id {
            // No site takes a follower while its leader is held here.
            let refusal = refusal.filter(|why| *why != Refusal::Dependency || ticket == leader);
            self.answers.retain(|(site, about, _)| (*site, about) != (from, ticket));
            self.answers.push((from, ticket.clone(), refusal));
        }
        id == self.id
    }

    fn answers_of(&self, site: MemberId) -> impl Iterator<Item = Option<Refusal>> {
        self.answers.iter().filter(move |(from, ..)| *from == site).map(|(.., refusal)| *refusal)
    }

    /// Whether `site` has agreed to take all that it was asked about.
    pub(crate) fn has_agreed(&self, site: MemberId) -> bool {
        self.answers_of(site).filter(Option::is_none).count() == self.asked
    }
}

/// `ticket`, and those of its followers that this site holds.
fn group<'c>(cx: &'c Context, ticket: &'c TicketName) -> impl Iterator<Item = &'c TicketName> {
    let is_here = |name: &TicketName| cx.ownership(name).held().is_some_and(|it| it.site == cx.me());
    cx.settings.dependencies.with_followers(ticket).filter(move |name| *name == ticket || is_here(name))
}

/// The gate, as far as this site can judge it alone: it could give a receipt for `ticket` and its followers, and the registers would
/// let `site` start them.
pub(crate) fn may_hand_over(
    cx: &Context,
    now: Now,
    ticket: &TicketName,
    site: MemberId,
    fence_up: bool,
) -> bool {
    let is_held = |needed: &TicketName| cx.ownership(needed).held().is_some();
    group(cx, ticket).all(|name| {
        (cx.own_state(name, fence_up).no_receipt().is_none() || planted!(LeavesWithoutReceipt))
            && could_take(cx, now, name, site)
            && cx.settings.dependencies.needs(name).after.iter().all(is_held)
    })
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
    poll.send(cx, ticket, site);
    poll.id
}

/// Asks the `successors` in a drill until the lease ends. False once all of them have refused.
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

/// Whether this site has released `ticket` for another site, and that site is silent or refuses it. The first question waits for one
/// step, by which a willing site has usually acquired the ticket.
pub(crate) fn has_target_dropped_out(
    cx: &mut Context,
    now: Now,
    ticket: &TicketName,
    local: &mut Local,
    soonest: &mut Soonest,
) -> bool {
    let (me, ownership) = (cx.me(), cx.ownership(ticket));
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
    // These two end by themselves, or would hinder this site too.
    let is_final = |why: Refusal| !matches!(why, Refusal::Dependency | Refusal::Resting);
    (cx.is_lately_unheard(now, target) || poll.answers_of(target).flatten().any(is_final))
        && !planted!(DroppedTargetAwaited)
}
