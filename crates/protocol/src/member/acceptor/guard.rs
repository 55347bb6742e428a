//! The acceptor's guard of a lease: candidates wait for its end, and the best of them is promised then
//! (docs/dev/protocol.md, "Messages").

use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::{Acceptor, Parked};
use crate::ids::{Ballot, Life, MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::context::Context;
use crate::message::Body;
use crate::note::Note;
use crate::support::Support;
use crate::timer::{Soonest, Timer};
use sitegate_types::{Guard, Now, Span};

impl Acceptor {
    /// The lease of `ticket` that is guarded here, and whose it is.
    pub(in crate::member) fn guard_of(&self, ticket: &TicketName) -> Option<(MemberId, Token, Guard)> {
        self.support.guard_of(ticket)
    }

    /// The site whose heartbeats renew the guard of `ticket`, when the last arrived, and how long the guard lasts after it.
    pub(in crate::member) fn renewed_by(&self, ticket: &TicketName) -> Option<(MemberId, Now, Span)> {
        self.support.renewed_by(ticket)
    }

    /// The tickets that heartbeats renew no more since this was last called.
    pub(in crate::member) fn take_unsupported(&mut self) -> Vec<TicketName> {
        self.support.take_unsupported()
    }

    /// The lease that keeps `candidate` waiting: of anybody but itself, unless an operator attested it dead.
    pub(super) fn guard_against(
        &self,
        cx: &Context,
        ticket: &TicketName,
        candidate: MemberId,
        now: Now,
    ) -> Option<(MemberId, Guard)> {
        let (holder, token, guard) = self.guard_of(ticket)?;
        let attested =
            cx.intent(ticket).is_some_and(|intent| intent.attests(token)) || planted!(GuardIgnored);
        (holder != candidate && !attested && !guard.is_over(now)).then_some((holder, guard))
    }

    #[expect(clippy::too_many_arguments, reason = "they are what is told")]
    pub(super) fn park(
        &mut self,
        cx: &mut Context,
        now: Now,
        ticket: &TicketName,
        from: MemberId,
        candidate: Parked,
        holder: MemberId,
        guard: Guard,
    ) {
        self.touched.add(ticket);
        let parked = self.parked.or_default(ticket.clone());
        let remaining = guard.remaining(now);
        if parked.get(&from).is_none_or(|old| old.ballot < candidate.ballot || old.nonce != candidate.nonce) {
            parked.insert(from, candidate);
            cx.note(Note::Parked(ticket.clone(), from, remaining));
        }
        set_parked_timer(cx, now, ticket, guard);
        let body = Body::Leased { ticket: ticket.clone(), ballot: candidate.ballot, holder, remaining };
        cx.reply(from, candidate.nonce, body);
    }

    pub(super) fn is_passed_over(&self, key: &Key, candidate: MemberId, ballot: Ballot) -> bool {
        let Key::Ownership(ticket) = key else { return false };
        self.passed_over.get(ticket).is_some_and(|passed| passed.contains(&(candidate, ballot)))
    }

    /// The guard may have ended, or been lifted: the best-ranked candidate is promised, the others are nacked. Returns who was
    /// promised.
    pub(in crate::member) fn answer_parked(
        &mut self,
        cx: &mut Context,
        now: Now,
        ticket: &TicketName,
    ) -> Option<MemberId> {
        let parked = self.parked.get(ticket)?;
        self.touched.add(ticket);
        if parked.is_empty() || !cx.votes() {
            self.parked.remove(ticket);
            return None;
        }
        let blocked = parked.keys().find_map(|&candidate| self.guard_against(cx, ticket, candidate, now));
        if let Some((_, guard)) = blocked {
            set_parked_timer(cx, now, ticket, guard);
            return None;
        }
        let mut waiting: Vec<(MemberId, Parked)> =
            self.parked.remove(ticket).unwrap_or_default().into_iter().collect();
        waiting.sort_unstable_by_key(|(id, p)| (p.rank, core::cmp::Reverse(p.ballot), *id));
        waiting.retain(|(id, p)| cx.peers.nonce_of(*id) == Some(p.nonce));
        let key = Key::Ownership(ticket.clone());
        let mut taken = None;
        let mut passed_over = Vec::new();
        for (id, p) in waiting {
            let promised = cx.memory.promised(&key);
            if taken.is_some() || p.ballot <= promised {
                passed_over.push((id, p.ballot));
                cx.reply(id, p.nonce, Body::Nack { key: key.clone(), ballot: p.ballot, promised });
            } else {
                self.give_promise(cx, id, p.nonce, key.clone(), p.ballot);
                taken = Some(id);
            }
        }
        if passed_over.is_empty() {
            self.passed_over.remove(ticket);
        } else {
            self.passed_over.insert(ticket.clone(), passed_over);
        }
        taken
    }

    /// Whether a better candidate than one of `rank` waits for the end of the guard.
    pub(in crate::member) fn has_better(&self, cx: &Context, ticket: &TicketName, rank: u8) -> bool {
        let better =
            |(id, parked): (&MemberId, &Parked)| parked.rank < rank && cx.peers.is_current(*id, parked.nonce);
        self.parked.get(ticket).is_some_and(|parked| parked.iter().any(better))
    }

    /// Who waits for the end of the guard.
    pub(in crate::member) fn parked(&self, ticket: &TicketName) -> impl Iterator<Item = MemberId> {
        self.parked.get(ticket).into_iter().flat_map(|parked| parked.keys().copied())
    }

    /// The tenure that is guarded or was last, and when it was renewed last.
    pub(in crate::member) fn last_renewal(&self, ticket: &TicketName) -> Option<(Token, Now)> {
        self.support.last_arrival(ticket)
    }

    pub(in crate::member) const fn support(&self) -> &Support {
        &self.support
    }

    /// `member` lives this life now: what an earlier one has asked for is void.
    pub(in crate::member) fn outlived(&mut self, member: MemberId, life: Life) {
        for (ticket, parked) in self.parked.iter_mut() {
            if parked.get(&member).is_some_and(|candidate| candidate.nonce != life.nonce) {
                parked.remove(&member);
                self.touched.add(ticket);
            }
        }
    }
}

fn set_parked_timer(cx: &mut Context, now: Now, ticket: &TicketName, guard: Guard) {
    let mut soonest = Soonest::default();
    soonest.guard(guard, now);
    cx.timers.set(Timer::Parked(ticket.clone()), soonest.timeouts);
}
