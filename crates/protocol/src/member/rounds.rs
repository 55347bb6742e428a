//! The rounds of this member: what they propose, and what follows when they end.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Member;
use super::proposer::{Choice, Refused};
use super::round::{Aim, Decision, Found, Knowledge, Promised, Promises, Round};
use crate::ids::{Ballot, MemberId, Nonce, TicketName};
use crate::key::Key;
use crate::ownership::Ownership;
use crate::register::Accepted;
use crate::timer::Timer;
use crate::value::Value;
use sitegate_types::{Now, Span};

impl Member {
    #[expect(clippy::too_many_arguments, reason = "they are the message")]
    pub(super) fn on_promise(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        key: &Key,
        ballot: Ballot,
        accepted: Option<Accepted>,
        context: Vec<(Key, Accepted)>,
    ) {
        if self.proposer.promised(from, key, ballot, Promised { nonce, accepted, context }) {
            self.try_propose(now, key);
        }
    }

    fn try_propose(&mut self, now: Now, key: &Key) {
        let readmitted = if *key == Key::Identities { self.commands.readmission_target() } else { None };
        let outsiders: Vec<MemberId> = readmitted.into_iter().collect();
        let Some((round, promises)) = self.proposer.take_promised(&self.cx, key, &outsiders) else { return };
        match self.decide(now, key, &round, &promises) {
            Decision::Propose(value, wish) => {
                if let (Key::Ownership(ticket), Aim::Acquire) = (key, round.aim) {
                    self.tickets.or_default(ticket).never_armed = Some(round.ballot.token());
                }
                self.proposer.propose(&mut self.cx, now, key, round, value, wish);
            }
            Decision::Abandon => {
                self.proposer.abandon(&mut self.cx, now, key);
                self.round_ended(now, key);
            }
        }
    }

    fn decide(&mut self, now: Now, key: &Key, round: &Round, promises: &Promises) -> Decision {
        let found = promises.found(&self.cx, key);
        let mut wish = None;
        let value = match key {
            Key::Ownership(ticket) => {
                let known = self.knowledge(ticket, round, promises, found);
                let value = self.decide_ownership(now, ticket, round, &known).map(Value::Ownership);
                self.remind_of_wishes(ticket, promises);
                wish = known.wish;
                value
            }
            Key::Intent(ticket) => {
                let ownership = promises.found_related(&self.cx, &Key::Ownership(ticket.clone()));
                let intent = self.commands.intent(&mut self.cx, round.aim, &found, &ownership);
                intent.map(|intent| Value::Intent(Arc::new(intent)))
            }
            Key::Standby(_) => self.commands.standby(&self.cx, round.aim, &found).map(Value::Standby),
            Key::Attributes(..) => {
                let attributes = self.commands.attributes(&mut self.cx, round.aim, &found);
                attributes.map(Value::Attributes)
            }
            // There are no rounds about what a site says for itself.
            Key::Claim(..) => None,
            Key::Identities => self.next_members(round.aim, &found),
            Key::Configuration(_) => {
                self.commands.revision(&mut self.cx, key, round.aim, &found).map(Value::Configuration)
            }
        };
        value.map_or(Decision::Abandon, |value| Decision::Propose(value, wish))
    }

    /// What the promises of a round about ownership say; and the grant that this member is writing, if the round is to acquire the
    /// ticket by that and nobody knows a later wish.
    fn knowledge(
        &self,
        ticket: &TicketName,
        round: &Round,
        promises: &Promises,
        ownership: Found,
    ) -> Knowledge {
        let me = self.cx.me();
        let standby = promises.found_related(&self.cx, &Key::Standby(me));
        let attributes = promises.found_related(&self.cx, &Key::Attributes(ticket.clone(), me));
        let intent = promises.found_related(&self.cx, &Key::Intent(ticket.clone()));
        let newest = intent.accepted.as_ref().map(|accepted| accepted.ballot);
        let grant = self.proposer.proposed_grant(ticket).filter(|_| round.aim == Aim::Acquire);
        let grant = grant.filter(|grant| newest <= Some(grant.ballot));
        let wish = grant.as_ref().map(|grant| grant.ballot);
        let intent = grant.map_or(intent, |grant| Found { accepted: Some(grant), chosen: false });
        Knowledge { ownership, intent, wish, standby, attributes }
    }

    fn decide_ownership(
        &mut self,
        now: Now,
        ticket: &TicketName,
        round: &Round,
        known: &Knowledge,
    ) -> Option<Ownership> {
        if self.site().0.completes_wish(now, ticket, round, known) {
            return None;
        }
        // Chosen wishes that the quorum knows and this site does not.
        let me = self.cx.me();
        let said = (&known.attributes, Key::Attributes(ticket.clone(), me));
        for (wish, key) in known.wishes(ticket, me).into_iter().chain([said]) {
            if let Some(accepted) = wish.accepted.as_ref().filter(|_| wish.chosen) {
                self.learn_found(now, &key, accepted.ballot, &accepted.value);
            }
        }
        let (mut site, tickets) = self.site();
        site.claim(now, ticket, tickets.or_default(ticket), round, known)
    }

    /// Tells everybody the wishes of which a promise showed that it does not know them: an acceptor refuses a tenure that
    /// an older one forbids.
    fn remind_of_wishes(&mut self, ticket: &TicketName, promises: &Promises) {
        let me = self.cx.me();
        for key in [Key::Intent(ticket.clone()), Key::Standby(me)] {
            let chosen = self.cx.memory.chosen_at(&key);
            if chosen.is_some_and(|chosen| !promises.all_know(&key, chosen)) {
                self.cx.announce(&key);
            }
        }
    }

    pub(super) fn on_accepted(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        key: &Key,
        ballot: Ballot,
        attempt: u32,
    ) {
        if self.proposer.voted(from, nonce, key, ballot, attempt) {
            self.try_choose(now, key);
        } else {
            self.late_vote(now, from, nonce, key, ballot, attempt);
        }
    }

    fn try_choose(&mut self, now: Now, key: &Key) {
        let proposed = self.proposer.round(key).and_then(Round::proposed);
        let outsiders = proposed.map(|value| self.cx.replaced_by(value)).unwrap_or_default();
        let Some(choice) = self.proposer.take_chosen(&mut self.cx, key, &outsiders) else { return };
        self.cx.memory.mark_chosen(key, choice.ballot);
        // A tenure is announced once the fence daemon is armed for it.
        let held = choice.value.ownership().and_then(Ownership::held);
        let own_tenure = held.is_some_and(|t| t.site == self.cx.me());
        if !own_tenure {
            self.cx.announce(key);
        }
        let refused_with = choice.refused_with;
        self.on_own_choice(now, key, choice);
        if let (Some(seen), Key::Ownership(ticket), true) = (refused_with, key, own_tenure) {
            self.win_over(now, ticket, seen);
        }
    }

    /// Somebody has promised a higher ballot than the one with which this site has just got its ticket: a candidate that parks at
    /// the others. It supports nothing at that ballot, so that the ticket would hang on fewer for as long as the candidate
    /// tries. The next proposal wins it over, if it is above.
    fn win_over(&mut self, now: Now, ticket: &TicketName, seen: Ballot) {
        self.proposer.outbid(&self.cx, now, &Key::Ownership(ticket.clone()), seen);
        self.ownership_round_ended(now, ticket);
    }

    fn on_own_choice(&mut self, now: Now, key: &Key, choice: Choice) {
        let Choice { ballot, aim, value, votes, .. } = choice;
        if let (Key::Ownership(ticket), Value::Ownership(ownership)) = (key, &value) {
            self.ownership_chosen(now, ticket, ballot, aim, ownership, votes);
            self.answer_parked(now, ticket);
            return self.commands.soon(&mut self.cx, now);
        }
        self.value_chosen(now, key, &value);
        if let Aim::Command(id) | Aim::Grant(id) = aim {
            self.commands.written(&mut self.cx, now, id, key);
        }
    }

    pub(super) fn on_nack(&mut self, now: Now, from: MemberId, key: &Key, ballot: Ballot, promised: Ballot) {
        match self.proposer.refused(&self.cx, from, key, ballot, promised) {
            Refused::Late => self.late_nack(now, key, ballot, promised),
            Refused::Bearable => {}
            Refused::Lost => self.fail_round(now, key),
        }
    }

    /// One that refuses what has been chosen without it.
    fn late_nack(&mut self, now: Now, key: &Key, ballot: Ballot, promised: Ballot) {
        let Key::Ownership(ticket) = key else { return };
        let tenure = self.tickets.get(ticket).and_then(|local| local.state.tenure());
        if promised > ballot && tenure.is_some_and(|tenure| tenure.ballot == ballot) {
            self.win_over(now, ticket, promised);
        }
    }

    pub(super) fn on_leased(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: TicketName,
        ballot: Ballot,
        holder: MemberId,
        remaining: Span,
    ) {
        let key = Key::Ownership(ticket);
        if self.proposer.leased(&self.cx, now, from, &key, ballot, holder, remaining) {
            self.fail_round(now, &key);
        }
    }

    pub(super) fn repeat_round(&mut self, now: Now, key: &Key) {
        if !self.proposer.repeat(&mut self.cx, now, key, self.pulse.is_barred()) {
            self.fail_round(now, key);
        }
    }

    fn fail_round(&mut self, now: Now, key: &Key) {
        self.proposer.lose(&mut self.cx, now, key);
        self.round_ended(now, key);
    }

    /// A round of this member has ended without a choice of its own.
    fn round_ended(&mut self, now: Now, key: &Key) {
        if let Key::Ownership(ticket) = key {
            return self.ownership_round_ended(now, ticket);
        }
        // Looks again at what needs the register, once lost rounds allow another.
        let at = self.proposer.contended_until(key).max(now.boot);
        self.commands.look_at(&mut self.cx, at);
        if self.cx.is_site() {
            let tickets = key.ticket().map_or_else(|| self.cx.known_tickets(), |t| alloc::vec![t.clone()]);
            for ticket in tickets {
                self.cx.timers.set_boot(Timer::Ticket(ticket), at);
            }
        }
    }

    /// The guard of `ticket` may have ended, or been lifted.
    pub(super) fn answer_parked(&mut self, now: Now, ticket: &TicketName) {
        if let Some(candidate) = self.acceptor.answer_parked(&mut self.cx, now, ticket) {
            self.proposer.give_way(&self.cx, now, &Key::Ownership(ticket.clone()), candidate);
        }
    }
}
