//! A member's dealings with changing members and configuration: hands events to the parts concerned (docs/dev/membership.md).

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Member;
use super::carry_over::CarryOver;
use super::round::{Aim, Found};
use super::survey::report;
use crate::durable::Duty;
use crate::ids::{Ballot, MemberId, Nonce};
use crate::key::Key;
use crate::message::Body;
use crate::revision::Revision;
use crate::timer::Timer;
use crate::value::Value;
use sitegate_types::{Boot, Now};

impl Member {
    pub(super) fn drive_changes(&mut self, now: Now) {
        let Some(survivors) = self.changes.drive(&mut self.cx, &mut self.proposer, now) else { return };
        if !self.cx.votes() {
            // The operator vouches for this disk: nobody is left who could correct it.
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
        let report = report(&self.cx, &self.acceptor, &self.tickets, now, carried_over, purged);
        self.cx.reply(from, nonce, Body::Surveyed { asked, report: Box::new(report) });
    }

    /// This member has begun to vote, or a new epoch has begun.
    pub(super) fn resume_changes(&mut self, now: Now) {
        self.carry_over = CarryOver::begin(&mut self.cx, now);
        self.changes.begin_epoch(&mut self.cx, now);
        self.watch_unfinished(now);
    }

    pub(super) fn drive_carry_over(&mut self, now: Now) {
        if self.carry_over.try_finish(&mut self.cx, &mut self.acceptor, now) {
            self.cx.drive_all_soon(now);
            self.watch_unfinished(now);
        }
    }

    /// What a round about the members proposes. A value for the next epoch that may be chosen comes first.
    pub(super) fn next_members(&mut self, aim: Aim, found: &Found) -> Option<Value> {
        let found = found.accepted.as_ref().map(|accepted| &accepted.value);
        match (found.filter(|value| self.cx.is_next_epoch(value)), aim) {
            (Some(unfinished), _) => Some(unfinished.clone()),
            (None, Aim::Members) => self.changes.proposal().map(Value::Membership),
            (None, Aim::Command(id)) => self.commands.readmission(&mut self.cx, id),
            (None, _) => None,
        }
    }

    /// The registers in which this member has accepted a membership or configuration that nobody may be finishing.
    fn unfinished(&self) -> Vec<Key> {
        let accepted = |key| self.cx.memory.accepted(key).map(|accepted| &accepted.value);
        let members = accepted(&Key::Identities)
            .is_some_and(|value| value.membership().is_some() && self.cx.is_next_epoch(value));
        let configuration = accepted(&Revision::CURRENT).is_some() && !self.cx.is_chosen(&Revision::CURRENT);
        members
            .then_some(Key::Identities)
            .into_iter()
            .chain(configuration.then_some(Revision::CURRENT))
            .collect()
    }

    /// Leaves their proposer, and members with lower ids, the time to finish them.
    pub(super) fn watch_unfinished(&mut self, now: Now) {
        if self.cx.votes() && !self.unfinished().is_empty() {
            let turn = self.cx.settings.members.keys().filter(|id| **id <= self.cx.me()).count();
            self.cx
                .timers
                .set_boot(Timer::Unfinished, now.boot.plus(self.cx.asks_again().times(turn as u64)));
        }
    }

    pub(super) fn complete_unfinished(&mut self, now: Now) {
        for key in self.unfinished() {
            self.proposer.begin(&mut self.cx, now, &key, 0, Aim::Complete);
        }
        self.watch_unfinished(now);
    }
}
