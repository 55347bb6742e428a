//! Drives this member's Paxos rounds, and acts on the values that are chosen.

use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Now, Span};

use crate::ids::{Ballot, MemberId, Nonce, TicketName};
use crate::key::Key;
use crate::member::Member;
use crate::member::consensus::compare;
use crate::member::consensus::proposer::{Choice, Refused};
use crate::member::consensus::round::{self, Aim, Decision, Knowledge, Promised, Promises, Round};
use crate::member::leases::alone;
use crate::member::manual::claims;
use crate::member::membership::identity::{self};
use crate::member::membership::unfinished;
use crate::note::Note;
use crate::ownership::Ownership;
use crate::register::Accepted;
use crate::timer::Timer;
use crate::value::Value;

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
            Decision::Propose(value, desired) => {
                if let (Key::Ownership(ticket), Aim::Acquire) = (key, round.aim) {
                    self.tickets.or_default(ticket).never_armed = Some(round.ballot.token());
                }
                self.proposer.propose(&mut self.cx, now, key, round, value, desired);
            }
            Decision::Abandon => {
                self.proposer.abandon(&mut self.cx, now, key);
                self.round_ended(now, key);
            }
        }
    }

    fn decide(&mut self, now: Now, key: &Key, round: &Round, promises: &Promises) -> Decision {
        let found = promises.found(&self.cx, key);
        let mut desired = None;
        let value = match key {
            Key::Ownership(ticket) => {
                let known = self.proposer.knowledge(&self.cx, ticket, round, promises, found);
                let value = self.decide_ownership(now, ticket, round, &known).map(Value::Ownership);
                round::remind_of_desired_states(&mut self.cx, ticket, promises);
                desired = known.desired;
                value
            }
            Key::Intent(ticket) => {
                let ownership = promises.found_related(&self.cx, &Key::Ownership(ticket.clone()));
                let intent = self.commands.intent(&mut self.cx, ticket, round.aim, &found, &ownership);
                intent.map(|intent| Value::Intent(Arc::new(intent)))
            }
            Key::Standby(_) => self.commands.standby(&self.cx, round.aim, &found).map(Value::Standby),
            Key::Attributes(ticket, _) => {
                let ownership = promises.found_related(&self.cx, &Key::Ownership(ticket.clone()));
                self.commands.attributes(&mut self.cx, round.aim, found, &ownership)
            }
            // A claim has a single voter, and so no rounds.
            Key::Claim(..) => None,
            Key::Identities => self.next_members(round.aim, &found),
            Key::Configuration(_) => {
                self.commands.revision(&mut self.cx, key, round.aim, &found).map(Value::Configuration)
            }
        };
        value.map_or(Decision::Abandon, |value| Decision::Propose(value, desired))
    }

    fn decide_ownership(
        &mut self,
        now: Now,
        ticket: &TicketName,
        round: &Round,
        known: &Knowledge,
    ) -> Option<Ownership> {
        if self.site().0.completes_desired(now, ticket, round, known) {
            return None;
        }
        // Learn the chosen desired state that the quorum has and this site lacks.
        let me = self.cx.me();
        let printed = (&known.attributes, Key::Attributes(ticket.clone(), me));
        for (desired, key) in known.desired_states(ticket, me).into_iter().chain([printed]) {
            if let Some(accepted) = desired.accepted.as_ref().filter(|_| desired.chosen) {
                self.learn_found(now, &key, accepted.ballot, &accepted.value);
            }
        }
        let (mut site, tickets) = self.site();
        let local = tickets.or_default(ticket);
        let ownership = site.claim(now, ticket, local, round, known)?;
        if let Some((tenure, tenancy)) = local.state.tenure_mut().zip(ownership.held()) {
            alone::before_proposal(site.cx, ticket, tenure, tenancy);
        }
        Some(ownership)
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
            self.renewer().late_vote(now, from, nonce, key, ballot, attempt);
        }
    }

    fn try_choose(&mut self, now: Now, key: &Key) {
        let proposed = self.proposer.round(key).and_then(Round::proposed);
        let outsiders = proposed.map(|value| identity::replaced_by(&self.cx, value)).unwrap_or_default();
        let Some(choice) = self.proposer.take_chosen(&mut self.cx, key, &outsiders) else { return };
        self.cx.memory.mark_chosen(key, choice.ballot);
        // This site announces its own lease only once the fence daemon is armed for it.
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

    /// Regains the support of a member that has promised a higher ballot than the one with which this site
    /// just acquired the ticket.
    ///
    /// That member is a candidate whose Prepare the others have parked. It supports no lease meanwhile, so
    /// this lease would rest on fewer members for as long as the candidate tries. A proposal at a higher
    /// ballot wins it back.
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
            match self.commands.take_manual_revoke(&self.cx, id) {
                Some((ticket, caller)) => self.relay.confirm_revoke(&mut self.cx, now, id, ticket, &caller),
                None => self.commands.written(&mut self.cx, now, id, key, &value),
            }
        }
    }

    pub(super) fn on_nack(&mut self, now: Now, from: MemberId, key: &Key, ballot: Ballot, promised: Ballot) {
        match self.proposer.refused(&self.cx, from, key, ballot, promised) {
            Refused::Late => self.late_nack(now, key, ballot, promised),
            Refused::Bearable => {}
            Refused::Lost => self.fail_round(now, key),
        }
    }

    /// Handles a Nack for a value that has already been chosen without its sender.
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

    pub(crate) fn repeat_round(&mut self, now: Now, key: &Key) {
        if !self.proposer.repeat(&mut self.cx, now, key, self.heartbeats.is_suspended()) {
            self.fail_round(now, key);
        }
    }

    fn fail_round(&mut self, now: Now, key: &Key) {
        self.proposer.lose(&mut self.cx, now, key);
        self.round_ended(now, key);
    }

    /// Handles the end of a round in which this member's value was not chosen.
    fn round_ended(&mut self, now: Now, key: &Key) {
        if let Key::Ownership(ticket) = key {
            return self.ownership_round_ended(now, ticket);
        }
        // Retry whatever needs the register, once the back-off allows another round.
        let at = self.proposer.contended_until(&self.cx, key).max(now.boot);
        self.commands.look_at(&mut self.cx, at);
        if self.cx.is_site() {
            let tickets = key.ticket().map_or_else(|| self.cx.known_tickets(), |t| alloc::vec![t.clone()]);
            for ticket in tickets {
                self.cx.timers.set_boot(Timer::Ticket(ticket), at);
            }
        }
    }

    /// Answers the parked Prepares for `ticket` if its guard has ended or been lifted.
    pub(crate) fn answer_parked(&mut self, now: Now, ticket: &TicketName) {
        if let Some(candidate) = self.acceptor.answer_parked(&mut self.cx, now, ticket) {
            self.proposer.give_way(&self.cx, now, &Key::Ownership(ticket.clone()), candidate);
        }
    }

    // Consensus: values that are chosen.

    pub(super) fn on_chosen(&mut self, now: Now, key: &Key, ballot: Ballot, value: &Value) {
        if self.cx.leaps(key, ballot) || !self.cx.may_open(key) {
            return;
        }
        let mut register = self.cx.memory.register(key).cloned().unwrap_or_default();
        let learnt = register.learn(ballot, value);
        if learnt {
            self.acceptor.register_changed(&mut self.cx, key, register, Some(now));
        }
        if self.cx.memory.mark_chosen(key, ballot) || (learnt && matches!(key, Key::Claim(..))) {
            self.value_chosen(now, key, value);
        }
    }

    pub(super) fn on_compare(
        &mut self,
        now: Now,
        from: MemberId,
        after: Option<Key>,
        entries: &[(Key, Ballot)],
        last: bool,
    ) {
        for desired in compare::on_page(&mut self.cx, from, after, entries, last) {
            if !planted!(DesiredStateForgotten) {
                self.proposer.begin(&mut self.cx, now, &desired, 0, Aim::Complete);
            }
        }
    }

    /// Learns a value that a quorum of promises has shown to be chosen.
    fn learn_found(&mut self, now: Now, key: &Key, ballot: Ballot, value: &Value) {
        if self.cx.memory.accepted(key).is_none_or(|a| a.ballot <= ballot) {
            self.on_chosen(now, key, ballot, value);
        }
    }

    /// Acts on a newly chosen value.
    fn value_chosen(&mut self, now: Now, key: &Key, value: &Value) {
        match (key, value) {
            (Key::Intent(ticket), Value::Intent(intent)) => {
                self.cx.note(Note::Intent(ticket.clone(), Arc::clone(intent)));
            }
            (Key::Standby(site), Value::Standby(standby)) => {
                self.cx.note(Note::Standby(*site, standby.mode));
            }
            (Key::Claim(ticket, _), Value::Claim(_)) => claims::note_if_twice(&mut self.cx, ticket),
            (Key::Configuration(0), Value::Configuration(revision)) => {
                self.cx.note(Note::Configured(Arc::clone(revision)));
            }
            (Key::Identities, _) => {
                let ballot = self.cx.memory.chosen_at(key).unwrap_or(Ballot::ZERO);
                self.on_epoch(now, ballot, value);
            }
            _ => {}
        }
        self.look_again(now, key, None);
        self.commands.soon(&mut self.cx, now);
    }

    /// Reacts to a newly accepted value: parked candidates may proceed, and this site may have to act.
    pub(super) fn look_again(&mut self, now: Now, key: &Key, proposer: Option<MemberId>) {
        let me = self.cx.me();
        if let Some(ticket) = key.ticket() {
            self.answer_parked(now, ticket);
            if proposer != Some(me) {
                self.cx.drive_soon(now, ticket);
            }
        } else if matches!(key, Key::Standby(site) if *site == me || self.heartbeats.watches_sites()) {
            self.cx.drive_all_soon(now);
        } else if matches!(key, Key::Identities | Key::Configuration(0)) {
            unfinished::watch(&mut self.cx, now);
        }
    }
}
