//! A site looks at one of its tickets: what moves it from one state to the next (docs/dev/protocol.md, "A site's ticket").

mod claim;
mod fencing;
mod holder;
mod idle;
mod manual;
mod settle;
mod start;

use alloc::boxed::Box;
use sitegate_mutant::planted;

use super::acceptor::Acceptor;
use super::context::Context;
use super::proposer::Proposer;
use super::pulse::Pulse;
use super::round::Aim;
use super::tenure::Tenure;
use super::ticket::{Local, Stage, State};
use crate::ids::{TicketName, Token};
use crate::key::Key;
use crate::message::Body;
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, Order};
use crate::timer::Soonest;
use sitegate_types::{Deadline, Now};

/// This site while it looks at one ticket. What it keeps about that ticket is handed along, and it reaches no other.
pub(super) struct Site<'a> {
    pub(super) cx: &'a mut Context,
    pub(super) acceptor: &'a Acceptor,
    pub(super) proposer: &'a mut Proposer,
    pub(super) pulse: &'a Pulse,
    /// Whether the fence daemon answers: without it nothing is acquired.
    pub(super) fence_up: bool,
}

impl Site<'_> {
    /// Does whatever is to be done about the ticket now, and says when to look at it next. Idempotent.
    pub(super) fn step(&mut self, now: Now, ticket: &TicketName, local: &mut Local) -> Soonest {
        let mut soonest = Soonest::default();
        if self.goes_by_people(ticket, Some(local)) {
            self.step_manual(now, ticket, local, &mut soonest);
            return soonest;
        }
        let state = core::mem::take(&mut local.state);
        local.state = self.next_state(now, ticket, state, local, &mut soonest);
        soonest
    }

    fn next_state(
        &mut self,
        now: Now,
        ticket: &TicketName,
        state: State,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> State {
        match state {
            State::Idle => self.step_idle(now, ticket, local, soonest),
            State::Resuming { token, deadline } => self.step_resuming(now, ticket, token, deadline, soonest),
            State::Arming(tenure) => {
                // Armed or not, whatever was ordered may have been done: only a receipt ends this.
                if tenure.countdown.ordered().has_passed(now) {
                    return self.lose(ticket, tenure, FenceReason::Lost);
                }
                // The fence plan has grown since this lease was proposed, and nothing has started under it yet.
                let is_new = tenure.ballot.token() == tenure.terms.token;
                if is_new && self.cx.settings.outruns_plans(ticket, &tenure.terms) {
                    return self.lose(ticket, tenure, FenceReason::Unknown);
                }
                soonest.deadline(tenure.countdown.ordered());
                State::Arming(tenure)
            }
            State::Held(tenure) => self.step_held(now, ticket, tenure, local, soonest),
            State::Leaving(tenure, why, stage) => {
                let deadline = self.cx.leaving_until(ticket, &tenure, stage);
                if deadline.has_passed(now) {
                    return self.lose(ticket, tenure, FenceReason::Lost);
                }
                soonest.deadline(deadline);
                State::Leaving(tenure, why, stage)
            }
            State::Fencing { .. } => state,
            State::Stopped { token, lost } => self.step_stopped(now, ticket, token, lost, soonest),
        }
    }

    fn step_resuming(
        &mut self,
        now: Now,
        ticket: &TicketName,
        token: Token,
        deadline: Deadline,
        soonest: &mut Soonest,
    ) -> State {
        if deadline.has_passed(now) && !planted!(ResumesLate) {
            self.end_own_round(ticket);
            self.cx.order(Order::Fence(ticket.clone(), token, FenceReason::Lost), None);
            return State::Fencing { token, reason: FenceReason::Lost };
        }
        soonest.deadline(deadline);
        self.begin_or_wait(now, ticket, 0, Aim::Resume, soonest);
        State::Resuming { token, deadline }
    }

    fn step_stopped(
        &mut self,
        now: Now,
        ticket: &TicketName,
        token: Token,
        lost: bool,
        soonest: &mut Soonest,
    ) -> State {
        let me = self.cx.me();
        if !self.cx.ownership(ticket).held().is_some_and(|t| t.site == me && t.token == token) {
            self.end_own_round(ticket);
            soonest.boot(now.boot);
            return State::Idle;
        }
        self.begin_or_wait(now, ticket, 0, Aim::Release(token), soonest);
        State::Stopped { token, lost }
    }

    fn leave(&mut self, ticket: &TicketName, mut tenure: Box<Tenure>, why: GiveUp) -> State {
        self.cx.leave_cohort(ticket, &mut tenure);
        let token = tenure.terms.token;
        self.end_own_round(ticket);
        self.cx.note(Note::Relinquishing(ticket.clone(), token, why));
        self.cx.order(Order::Stop(ticket.clone(), token), None);
        State::Leaving(tenure, why, Stage::Stopping)
    }

    /// The tenure is over for good: whatever arrives later revives nothing.
    fn lose(&mut self, ticket: &TicketName, mut tenure: Box<Tenure>, reason: FenceReason) -> State {
        self.cx.leave_cohort(ticket, &mut tenure);
        let token = tenure.terms.token;
        self.end_own_round(ticket);
        self.cx.note(Note::Lost(ticket.clone(), token));
        self.cx.order(Order::Fence(ticket.clone(), token, reason), None);
        self.cx.send_to_all(&Body::Forgo { tickets: alloc::vec![(ticket.clone(), tenure.ballot)] });
        State::Fencing { token, reason }
    }

    fn begin_or_wait(&mut self, now: Now, ticket: &TicketName, rank: u8, aim: Aim, soonest: &mut Soonest) {
        let key = Key::Ownership(ticket.clone());
        let until = self.proposer.contended_until(&key);
        if self.proposer.round(&key).is_none() && now.boot < until {
            soonest.boot(until);
        }
        self.begin_round(now, &key, rank, aim);
    }

    fn begin_round(&mut self, now: Now, key: &Key, rank: u8, aim: Aim) {
        self.proposer.begin(self.cx, now, key, rank, aim);
    }

    fn end_own_round(&mut self, ticket: &TicketName) {
        self.proposer.end(self.cx, &Key::Ownership(ticket.clone()));
    }
}
