//! Asks other sites whether they would take a ticket and its followers.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_types::{Boot, Now};

use crate::ids::{MemberId, TicketName};
use crate::member::context::Context;
use crate::message::{Body, RequestId};
use crate::refusal::TicketRefusal;

/// How many tickets of one group a site is asked about. The others are judged by the registers alone.
const ASKED_MAX: usize = 64;

/// One poll, with its answers so far.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Poll {
    pub(super) id: RequestId,
    /// When the poll is repeated.
    pub(super) next: Boot,
    /// How many tickets each site was asked about.
    asked: usize,
    /// The latest answers.
    answers: Vec<(MemberId, TicketName, Option<TicketRefusal>)>,
}

impl Poll {
    pub(super) fn new(cx: &mut Context, next: Boot) -> Box<Self> {
        Box::new(Self { id: cx.request_id(), next, asked: 0, answers: Vec::new() })
    }

    pub(super) fn send(&mut self, cx: &mut Context, now: Now, ticket: &TicketName, site: MemberId) {
        let group: Vec<TicketName> = cx.rules(now).group(ticket, cx.me()).take(ASKED_MAX).cloned().collect();
        self.asked = group.len();
        group.into_iter().for_each(|ticket| cx.send(site, Body::Willing { ticket, id: self.id }));
    }

    /// Asks `sites` once per heartbeat.
    pub(super) fn repeat(
        &mut self,
        cx: &mut Context,
        now: Now,
        ticket: &TicketName,
        sites: &BTreeSet<MemberId>,
    ) {
        if now.boot >= self.next {
            self.next = now.boot.plus(cx.settings.timing.heartbeat);
            sites.iter().for_each(|site| self.send(cx, now, ticket, *site));
        }
    }

    /// Records an answer about `ticket`, which is `leader` or follows it. Returns false if the answer belongs
    /// to another poll.
    pub(crate) fn record(
        &mut self,
        (from, id): (MemberId, RequestId),
        (ticket, leader): (&TicketName, &TicketName),
        refusal: Option<TicketRefusal>,
    ) -> bool {
        if id == self.id {
            // No site takes a follower while its leader is held here.
            let refusal = refusal.filter(|why| *why != TicketRefusal::Dependency || ticket == leader);
            self.answers.retain(|(site, about, _)| (*site, about) != (from, ticket));
            self.answers.push((from, ticket.clone(), refusal));
        }
        id == self.id
    }

    pub(super) fn answers_of(&self, site: MemberId) -> impl Iterator<Item = Option<TicketRefusal>> {
        self.answers.iter().filter(move |(from, ..)| *from == site).map(|(.., refusal)| *refusal)
    }

    /// Whether `site` has agreed to take every ticket that it was asked about.
    pub(crate) fn has_agreed(&self, site: MemberId) -> bool {
        self.answers_of(site).filter(Option::is_none).count() == self.asked
    }
}
