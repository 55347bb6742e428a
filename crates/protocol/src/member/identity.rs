//! Identities: who is one of us, and how somebody with a new identity comes back (docs/dev/protocol.md, "Identities").

use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::Member;
use super::commands::Readmission;
use super::context::Context;
use super::peers::Stranger;
use super::standing::Standing;
use super::ticket::State;
use crate::command::CommandRefusal;
use crate::durable::{Duty, Record};
use crate::frame::Header;
use crate::ids::{Ballot, Epoch, Identity, Incarnation, MemberId, Nonce};
use crate::key::Key;
use crate::membership::{Identities, MemberStatus, Membership};
use crate::message::Body;
use crate::note::Note;
use crate::order::{FenceReason, Order};
use crate::timer::Timer;
use crate::value::Value;
use sitegate_types::{Now, Span, Timers};

/// How often a quarantined member shows itself.
const KNOCK_EVERY: Span = Span::from_secs(1);
/// A stranger that was not heard for so many of its knocks may have gone.
const KNOCKS_MISSED_MAX: u64 = 5;
/// A member that was not heard for so many heartbeats may be dead.
const BEATS_MISSED_MAX: u64 = 3;

impl Context {
    /// Somebody under the name of a member, with an identity that is not the formation's.
    pub(super) fn meet_stranger(&mut self, now: Now, header: &Header) {
        let Some(peer) = self.peers.get_mut(header.from) else { return };
        match &mut peer.stranger {
            Some(known) if known.identity == header.identity => known.heard = now,
            stranger => {
                *stranger = Some(Stranger { identity: header.identity, since: now, heard: now });
                if self.settings.status(header.from) != MemberStatus::Joining {
                    self.note(Note::Stranger(header.from));
                }
            }
        }
        self.tell_epoch(header.from, header.life.nonce);
    }

    pub(super) fn tell_epoch(&mut self, to: MemberId, nonce: Nonce) {
        let Some(identities) = self.memory.own().formation.clone() else { return };
        let accepted = self.memory.accepted(&Key::Identities);
        let known = if planted!(EpochByOwnVote) {
            accepted.map(|a| a.ballot)
        } else {
            self.memory.chosen_at(&Key::Identities)
        };
        // Its own vote may be for a ballot that only confirms them, and is not chosen yet.
        let ballot = accepted
            .filter(|a| known == Some(a.ballot) && a.value.identities() == Some(&identities))
            .map(|a| a.ballot);
        let ballot = ballot.unwrap_or(Ballot::ZERO);
        let body = match self.memory.durable().membership.clone() {
            Some(membership) => Body::Membership { ballot, membership },
            None => Body::Epoch { ballot, identities },
        };
        self.reply(to, nonce, body);
    }

    /// Others live in a formation that this member is not in. That is no news if they `expect` it.
    fn quarantine(&mut self, now: Now, expect: bool) {
        if self.standing != Standing::Quarantined {
            self.standing = Standing::Quarantined;
            if !expect {
                self.note(Note::Quarantined);
            }
            self.timers.set_boot(Timer::Standing, now.boot.plus(KNOCK_EVERY));
        }
    }

    /// A quarantined member shows its identity, so that it can be readmitted.
    pub(super) fn knock(&mut self, now: Now) {
        let ask = self.request_id();
        self.send_to_others(&Body::Meet { ask });
        self.timers.set_boot(Timer::Standing, now.boot.plus(KNOCK_EVERY));
    }

    /// What readmitting `member` would mean now.
    ///
    /// # Errors
    /// Why it cannot be: nobody knocks under its name, or the identity that would be replaced is alive.
    pub(super) fn readmission_of(&self, now: Now, member: MemberId) -> Result<Readmission, CommandRefusal> {
        let none = || CommandRefusal::NotQuarantined(member);
        let formation = self.memory.own().formation.as_ref().ok_or_else(none)?;
        let replaces = *formation.of.get(&member).ok_or_else(none)?;
        Ok(Readmission { member, identity: self.newcomer(now, member)?, replaces })
    }

    /// The new identity that knocks under the name of `member`.
    ///
    /// # Errors
    /// There is none, or the identity that it would replace is alive.
    pub(super) fn newcomer(&self, now: Now, member: MemberId) -> Result<Identity, CommandRefusal> {
        let none = || CommandRefusal::NotQuarantined(member);
        let peer = self.peers.get(member).ok_or_else(none)?;
        let knocks = KNOCK_EVERY.times(KNOCKS_MISSED_MAX);
        let stranger = peer.stranger.filter(|s| now.since_at_most(s.heard) < knocks).ok_or_else(none)?;
        let beats = self.settings.timing.heartbeat.times(BEATS_MISSED_MAX);
        if peer.heard.is_some_and(|at| at > stranger.since && now.since_at_most(at) < beats) {
            return Err(CommandRefusal::Heard(member));
        }
        Ok(stranger.identity)
    }

    /// Whether `readmission` is carried out, by whomever.
    pub(super) fn is_readmitted(&self, readmission: &Readmission) -> bool {
        let formation = self.memory.own().formation.as_ref();
        formation.is_some_and(|f| f.of.get(&readmission.member) == Some(&readmission.identity))
    }

    /// Whom `value` replaces: they have no say in it, whoever asked for it.
    pub(super) fn replaced_by(&self, value: &Value) -> Vec<MemberId> {
        match (value.identities(), &self.memory.own().formation) {
            (Some(next), Some(ours)) => changed(ours, next).collect(),
            _ => Vec::new(),
        }
    }
}

/// Who has another identity in `next`, or is new there.
fn changed<'a>(before: &'a Identities, next: &'a Identities) -> impl Iterator<Item = MemberId> + 'a {
    next.of.iter().filter(|(id, identity)| before.of.get(*id) != Some(identity)).map(|(id, _)| *id)
}

impl Member {
    /// The members of the formation, as somebody who lives in it says.
    pub(super) fn on_epoch(&mut self, now: Now, ballot: Ballot, value: &Value) {
        let Some(identities) = value.identities().filter(|_| self.cx.standing != Standing::Retired) else {
            return;
        };
        let cx = &mut self.cx;
        let (me, membership) = (cx.me(), value.membership());
        let before = cx.memory.own().formation.clone();
        let mine = identities.of.get(&me) == Some(&cx.memory.own().identity);
        match &before {
            Some(_) if !cx.is_next_epoch(value) => return,
            None if !mine && !membership.is_some_and(|all| all.retired.contains_key(&me)) => {
                let expect = membership.is_some_and(|all| all.status(me) == Some(MemberStatus::Joining));
                return cx.quarantine(now, expect);
            }
            _ => {}
        }
        let (first, was_site) = (before.is_none(), cx.is_site());
        // An epoch after birth may have replaced this very member: its empty disk says nothing of what its name voted.
        let was_out = cx.standing == Standing::Quarantined || (first && identities.epoch > Epoch(0));
        let has_voted =
            membership.is_none_or(|all| all.members.get(&me).is_some_and(|entry| entry.readmitted));
        self.enter_epoch(identities, was_out && mine && has_voted);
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
            // Replaced: whatever this process holds, its votes count no more.
            self.cx.note(Note::Quarantined);
            return self.cx.start_again();
        }
        if first && !was_out {
            self.cx.note(Note::Born);
        }
        if first && !was_out && planted!(DiskBeforeBirth) {
            return self.begin_voting(now);
        }
        // Others live in it already: this disk may be one from before its birth, and the member have voted since. A recovery
        // that is under way needs the witnesses of the new epoch.
        if was_out || first || (membership.is_some() && matches!(self.cx.standing, Standing::Recovering(_))) {
            self.begin_recovery(now);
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

    /// From here on this member speaks in the new epoch, once that is durable; one that is `readmitted` begins a new life.
    fn enter_epoch(&mut self, identities: &Identities, readmitted: bool) {
        let cx = &mut self.cx;
        cx.out.begin_epoch();
        cx.memory.header_changed(planted!(EpochBeforeCommit));
        if readmitted {
            // Above every life of the name's earlier identity: registers and leases still speak of those.
            cx.life.incarnation = cx.life.incarnation.max(Incarnation(identities.epoch.0 << 32));
            let (me, life) = (cx.me(), cx.life);
            if let Some(peer) = cx.peers.get_mut(me) {
                peer.life = Some(life);
            }
        }
        let incarnation = cx.life.incarnation;
        cx.write_own(|own| {
            own.formation = Some(identities.clone());
            if readmitted {
                own.duty = Duty::Settle;
                own.incarnation = incarnation;
            }
        });
        cx.note(Note::EpochChanged(identities.epoch));
    }

    /// Stores the members, and takes quorums from them. A member that `joins` has nothing on its disk that it could trust.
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
        for ticket in cx.purge(&membership.purged) {
            self.commands.overrule(cx, &ticket);
        }
        cx.peers.set_members(membership.members.keys().copied());
        cx.note(Note::Membership(Arc::clone(membership)));
        // Whose claims and attributes are shown, and whether this is a site, may have changed.
        cx.known_tickets().iter().for_each(|ticket| self.tickets.touched.add(ticket));
    }

    /// This member was removed: it fences whatever it may run, and takes no further part.
    pub(super) fn retire(&mut self) {
        self.cx.standing = Standing::Retired;
        self.cx.note(Note::Retired);
        self.dissolve_cohorts();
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
        self.errands.refuse_all(&mut self.cx);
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
        // Votes of the older epoch are void: whatever was asked is asked anew.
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
}
