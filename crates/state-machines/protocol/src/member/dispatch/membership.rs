//! Handles bootstrap, recovery, new epochs and membership changes.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Timers};

use crate::durable::{Duty, Record};
use crate::ids::{Ballot, Epoch, Identity, MemberId, Nonce};
use crate::key::Key;
use crate::member::Member;
use crate::member::consensus::round::{Aim, Found};
use crate::member::leases::ticket::State;
use crate::member::membership::carry_over::CarryOver;
use crate::member::membership::identity::{self, changed};
use crate::member::membership::recovery_peers::PageOutcome;
use crate::member::membership::{bootstrap, purge, recovery, survey, unfinished};
use crate::member::standing::Standing;
use crate::membership::{Identities, MemberStatus, Membership};
use crate::message::{Body, RequestId, Sureness};
use crate::note::Note;
use crate::order::{FenceReason, Order};
use crate::register::Register;
use crate::timer::Timer;
use crate::value::Value;

impl Member {
    pub(super) fn on_meet(&mut self, now: Now, from: MemberId, nonce: Nonce, ask: RequestId) {
        if !bootstrap::is_delayed(&self.cx, &self.tickets, &self.fence, &self.heartbeats, now) {
            let identities = bootstrap::known_identities(&self.cx);
            let bootstrapped = self.cx.memory.own().formation.clone();
            self.cx.reply(from, nonce, Body::Met { ask, identities, bootstrapped });
        }
    }

    pub(super) fn on_met(
        &mut self,
        now: Now,
        from: MemberId,
        ask: RequestId,
        identities: &BTreeMap<MemberId, Identity>,
        bootstrapped: Option<Identities>,
    ) {
        if let Some(formation) = bootstrapped {
            return self.on_epoch(now, Ballot::ZERO, &Value::Identities(formation));
        }
        if bootstrap::is_delayed(&self.cx, &self.tickets, &self.fence, &self.heartbeats, now) {
            return;
        }
        if let Some(formation) = bootstrap::confirm_list(&mut self.cx, from, ask, identities) {
            self.finish_bootstrap(now, formation);
        }
    }

    fn finish_bootstrap(&mut self, now: Now, formation: Identities) {
        self.cx.write_own(|own| own.formation = Some(formation));
        self.cx.note(Note::Bootstrapped);
        if self.cx.memory.own().duty == Duty::None {
            self.begin_voting(now);
        } else {
            recovery::begin(&mut self.cx, now); // the disk was rolled back, maybe to before an earlier bootstrap
        }
    }

    pub(super) fn on_recover_page(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        after: Option<&Key>,
        registers: Vec<(Key, Register)>,
        end: Option<Sureness>,
    ) {
        let (recovery, recovers) = match (&mut self.cx.standing, &mut self.carry_over) {
            (Standing::Recovering(recovery), _) => (recovery, true),
            (_, CarryOver::Copying(copies)) => (&mut **copies, false),
            _ => return,
        };
        match recovery.told(from, nonce, after, registers, end) {
            PageOutcome::Nothing => {}
            PageOutcome::More(after) => self.cx.send(from, Body::RecoverAsk { after }),
            PageOutcome::All if recovers => {
                if recovery::try_finish(&mut self.cx, &mut self.acceptor, now) {
                    self.begin_voting(now);
                }
            }
            PageOutcome::All => self.drive_carry_over(now),
        }
    }

    /// Handles a peer's announcement of the formation's members.
    pub(crate) fn on_epoch(&mut self, now: Now, ballot: Ballot, value: &Value) {
        let Some(identities) = value.identities().filter(|_| self.cx.standing != Standing::Retired) else {
            return;
        };
        let cx = &mut self.cx;
        let me = cx.me();
        let membership = value.membership();
        let before = cx.memory.own().formation.clone();
        let mine = identities.of.get(&me) == Some(&cx.memory.own().identity);
        match &before {
            Some(_) if !cx.is_next_epoch(value) => return,
            None if !mine && !membership.is_some_and(|all| all.retired.contains_key(&me)) => {
                let expect = membership.is_some_and(|all| all.status(me) == Some(MemberStatus::Joining));
                return identity::quarantine(cx, now, expect);
            }
            _ => {}
        }
        let first = before.is_none();
        let was_site = cx.is_site();
        // An epoch after bootstrap may have replaced this member. Its empty disk then lacks the votes cast
        // under its id.
        let was_out = cx.standing == Standing::Quarantined || (first && identities.epoch > Epoch(0));
        let has_voted =
            membership.is_none_or(|all| all.members.get(&me).is_some_and(|entry| entry.readmitted));
        identity::enter_epoch(&mut self.cx, identities, was_out && mine && has_voted);
        if let Some(membership) = membership {
            self.adopt_membership(membership, was_out && !has_voted);
        }
        self.adopt_identities(now, ballot, value, before.as_ref());
        if self.cx.is_retired() {
            self.cx.timers = Timers::default();
            self.changes.begin_epoch(&mut self.cx, now); // a command that has removed this member is done
            return self.retire();
        }
        if !mine {
            // This identity was replaced: its votes no longer count, whatever it holds.
            self.cx.note(Note::Quarantined);
            return self.cx.start_again();
        }
        if first && !was_out {
            self.cx.note(Note::Bootstrapped);
        }
        if first && !was_out && planted!(DiskBeforeBootstrap) {
            return self.begin_voting(now);
        }
        // The formation already exists, so this disk may predate a bootstrap after which the member has
        // voted. A recovery that is already running needs answers from the new epoch's members.
        if was_out || first || (membership.is_some() && matches!(self.cx.standing, Standing::Recovering(_))) {
            recovery::begin(&mut self.cx, now);
        }
        if membership.is_some() && self.cx.votes() {
            if !was_site && self.cx.is_site() {
                self.cx.timers.set_boot(Timer::Heartbeat, now.boot);
            }
            self.cx.drive_all_soon(now);
        }
        self.resume_changes(now);
        self.commands.soon(&mut self.cx, now);
    }

    /// Stores the membership, from which quorums are now computed. A member that `joins` cannot trust
    /// anything on its disk.
    fn adopt_membership(&mut self, membership: &Arc<Membership>, joins: bool) {
        let cx = &mut self.cx;
        let gone: Vec<MemberId> =
            cx.settings.others().filter(|id| membership.status(*id).is_none()).collect();
        gone.into_iter().for_each(|member| cx.forget_life(member));
        let record = Record::Membership(Arc::clone(membership));
        if membership.status(cx.me()).is_none() && planted!(RetirementForgotten) {
            cx.memory.apply(&record);
        } else {
            cx.write(record);
        }
        if joins {
            cx.write_own(|own| own.duty = Duty::Recover);
        }
        cx.settings = Arc::new(cx.settings.with_membership(membership));
        for ticket in purge::delete(cx, &membership.purged) {
            self.commands.overrule(cx, &ticket);
        }
        cx.peers.set_members(membership.members.keys().copied());
        cx.note(Note::Membership(Arc::clone(membership)));
        // The views may have changed: whose claims and attributes they show, and whether this member is a
        // site.
        cx.known_tickets().iter().for_each(|ticket| self.tickets.touched.add(ticket));
    }

    /// Retires this member after its removal: it fences whatever it may be running, and takes no further
    /// part.
    pub(crate) fn retire(&mut self) {
        self.cx.standing = Standing::Retired;
        self.cx.note(Note::Retired);
        self.renewer().dissolve_cohorts();
        for ticket in self.tickets.names() {
            let local = core::mem::take(self.tickets.or_default(&ticket));
            let armed = local.report.and_then(|report| report.armed).map(|(token, _)| token);
            let resuming = if let State::Resuming { token, .. } = local.state { Some(token) } else { None };
            let held = local.state.tenure().map(|tenure| tenure.terms.token).or(local.manual.stage.shown().1);
            if let Some(token) = held.or(resuming).or(armed).filter(|_| !planted!(RetiredKeepsRunning)) {
                self.cx.order(Order::Fence(ticket, token, FenceReason::Lost), None);
            }
        }
        self.commands.refuse_all(&mut self.cx);
        self.relay.refuse_all(&mut self.cx);
    }

    fn adopt_identities(&mut self, now: Now, ballot: Ballot, value: &Value, before: Option<&Identities>) {
        let Some(identities) = value.identities() else { return };
        let me = self.cx.me();
        for member in before.into_iter().flat_map(|before| changed(before, identities)).filter(|id| *id != me)
        {
            if !planted!(OldIdentityRemembered) {
                self.cx.forget_life(member);
            }
        }
        // Votes of the older epoch are void, so every open round starts over.
        for key in self.proposer.end_all(&mut self.cx) {
            match &key {
                Key::Ownership(ticket) => self.ownership_round_ended(now, ticket),
                key => key.ticket().into_iter().for_each(|ticket| self.cx.drive_soon(now, ticket)),
            }
            self.commands.soon(&mut self.cx, now);
        }
        if ballot > Ballot::ZERO && identities.epoch > Epoch(0) {
            let mut register = self.cx.memory.register(&Key::Identities).cloned().unwrap_or_default();
            if register.learn(ballot, value) {
                self.acceptor.register_changed(&mut self.cx, &Key::Identities, register, None);
            }
            self.cx.memory.mark_chosen(&Key::Identities, ballot);
        }
    }

    pub(crate) fn drive_changes(&mut self, now: Now) {
        let Some(survivors) = self.changes.drive(&mut self.cx, &mut self.proposer, now) else { return };
        if !self.cx.votes() {
            // The operator vouches for this disk, since no member is left that could correct it.
            self.cx.write_own(|own| own.duty = Duty::Look);
        }
        self.on_epoch(now, Ballot::ZERO, &Value::Membership(Arc::new(survivors)));
    }

    pub(super) fn on_survey(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        asked: Boot,
        purged: &[(Key, Ballot)],
    ) {
        let carried_over = self.carry_over == CarryOver::Done;
        let report = survey::report(&self.cx, &self.acceptor, &self.tickets, now, carried_over, purged);
        self.cx.reply(from, nonce, Body::Surveyed { asked, report: Box::new(report) });
    }

    /// Resumes changes of members after this member has begun to vote, or a new epoch has begun.
    pub(crate) fn resume_changes(&mut self, now: Now) {
        self.carry_over = CarryOver::begin(&mut self.cx, now);
        self.changes.begin_epoch(&mut self.cx, now);
        unfinished::watch(&mut self.cx, now);
    }

    pub(crate) fn drive_carry_over(&mut self, now: Now) {
        if self.carry_over.try_finish(&mut self.cx, &mut self.acceptor, now) {
            self.cx.drive_all_soon(now);
            unfinished::watch(&mut self.cx, now);
        }
    }

    /// The value to propose for the members. An unfinished value for the next epoch takes precedence, since
    /// it may be chosen.
    pub(super) fn next_members(&mut self, aim: Aim, found: &Found) -> Option<Value> {
        let found = found.accepted.as_ref().map(|accepted| &accepted.value);
        match (found.filter(|value| self.cx.is_next_epoch(value)), aim) {
            (Some(unfinished), _) => Some(unfinished.clone()),
            (None, Aim::Members) => self.changes.proposal().map(Value::Membership),
            (None, Aim::Command(id)) => self.commands.readmission(&mut self.cx, id),
            (None, _) => None,
        }
    }
}
