//! A tenure begins, and its resources start and stop.

use alloc::boxed::Box;
use sitegate_mutant::planted;

use super::Site;
use crate::ids::{Ballot, MemberId, TicketName, Token};
use crate::member::round::Aim;
use crate::member::tenure::{Progress, Tenure};
use crate::member::ticket::{Local, Readiness, Stage, State};
use crate::member::votes::Votes;
use crate::message::RequestId;
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, Order};
use crate::ownership::{Ownership, Tenancy};
use sitegate_types::{Deadline, Now};

impl Site<'_> {
    /// A round of this site has chosen `ownership`.
    #[expect(clippy::too_many_arguments, reason = "they are the choice")]
    pub(in crate::member) fn on_chosen(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        ballot: Ballot,
        aim: Aim,
        ownership: &Ownership,
        votes: Votes,
    ) {
        let state = core::mem::take(&mut local.state);
        local.state = match (state, ownership) {
            (State::Idle, Ownership::Held(terms)) if aim == Aim::Acquire && terms.token == ballot.token() => {
                local.readiness = Readiness::Unknown;
                local.eligible = None;
                self.cx.note(Note::Acquired(ticket.clone(), terms.token));
                self.arm(now, ticket, local, terms.clone(), ballot, votes)
            }
            (State::Resuming { token, .. }, Ownership::Held(terms)) if aim == Aim::Resume => {
                self.cx.note(Note::Resumed(ticket.clone(), token));
                self.arm(now, ticket, local, terms.clone(), ballot, votes)
            }
            (State::Stopped { token, .. }, Ownership::Free { .. }) if aim == Aim::Release(token) => {
                self.cx.note(Note::Released(ticket.clone(), token));
                State::Idle
            }
            (mut state, Ownership::Held(terms)) => {
                if let Some(tenure) = state.tenure_mut().filter(|t| t.terms.token == terms.token) {
                    let configured = self.cx.settings.tickets.get(ticket).map(|ticket| ticket.expire);
                    self.cx.leave_cohort(ticket, tenure);
                    tenure.renewed(terms.clone(), ballot, votes, configured, now);
                }
                state
            }
            (state, Ownership::Free { .. }) => state,
        };
        self.answer_waiters(ticket, local, ownership, ballot);
    }

    fn arm(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        terms: Tenancy,
        ballot: Ballot,
        votes: Votes,
    ) -> State {
        let token = terms.token;
        let mut tenure = Box::new(Tenure::begin(terms, ballot, votes, local.failback_at, now));
        let Some(deadline) = self.cx.lease_end(ticket, &tenure) else {
            // A majority has just voted; without one there is no lease to speak of.
            return State::Fencing { token, reason: FenceReason::Unknown };
        };
        local.never_armed = None;
        self.cx.order(Order::Arm(ticket.clone(), token, deadline), Some(deadline));
        tenure.countdown.order(deadline);
        State::Arming(tenure)
    }

    /// The fence daemon is armed: only now do the resources hear of the tenure.
    pub(in crate::member) fn on_armed(
        &mut self,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        deadline: Deadline,
        progress: Progress,
    ) {
        local.state = match core::mem::take(&mut local.state) {
            State::Arming(mut tenure) if tenure.terms.token == token => {
                tenure.countdown.acknowledge(deadline);
                self.cx.note(Note::Held(ticket.clone(), token, deadline));
                if progress == Progress::Starting {
                    self.cx.order(Order::Start(ticket.clone(), token), Some(deadline));
                }
                tenure.progress = progress;
                State::Held(tenure)
            }
            other => other,
        };
    }

    pub(in crate::member) fn on_started(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        well: bool,
    ) {
        let State::Held(tenure) = &mut local.state else { return };
        if tenure.terms.token != token || tenure.progress != Progress::Starting {
            return;
        }
        if well {
            tenure.progress = Progress::Running;
            self.cx.drive_soon(now, ticket);
        } else {
            self.on_unhealthy(now, ticket, local, token, true);
        }
    }

    /// The stop hook has ended: go on to fence, or to start again. What may not have stopped is never started a second
    /// time: its fence plan makes certain first.
    pub(in crate::member) fn on_stopped(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        well: bool,
    ) {
        local.state = match core::mem::take(&mut local.state) {
            State::Leaving(tenure, why, _) if tenure.terms.token == token => {
                self.fence_leaving(ticket, tenure, why)
            }
            State::Held(mut tenure)
                if tenure.terms.token == token && tenure.progress == Progress::Restarting =>
            {
                if well {
                    tenure.progress = Progress::Starting;
                    let deadline = self.cx.countdown(&tenure).deadline();
                    self.cx.order(Order::Start(ticket.clone(), token), Some(deadline));
                    State::Held(tenure)
                } else {
                    self.end_own_round(ticket);
                    self.cx.note(Note::Relinquishing(ticket.clone(), token, GiveUp::Unhealthy));
                    self.fence_leaving(ticket, tenure, GiveUp::Unhealthy)
                }
            }
            other => other,
        };
        self.cx.drive_soon(now, ticket);
    }

    fn fence_leaving(&mut self, ticket: &TicketName, mut tenure: Box<Tenure>, why: GiveUp) -> State {
        self.cx.leave_cohort(ticket, &mut tenure);
        let reason = match why {
            GiveUp::Unhealthy => FenceReason::Unhealthy,
            _ => FenceReason::Release,
        };
        self.cx.order(Order::Fence(ticket.clone(), tenure.terms.token, reason), None);
        if planted!(ReleasesUnfenced) {
            return State::Stopped { token: tenure.terms.token, lost: false };
        }
        State::Leaving(tenure, why, Stage::Fencing)
    }

    /// Another site has said whether it would take the ticket, to a holder whose resources are ill.
    pub(in crate::member) fn on_heir(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        from: MemberId,
        request: RequestId,
        willing: bool,
    ) {
        let State::Held(tenure) = &mut local.state else { return };
        if let Progress::Asking { id, open, .. } = &mut tenure.progress
            && *id == request
        {
            open.remove(&from);
            if willing {
                tenure.progress = Progress::GivingUp;
            }
            self.cx.drive_soon(now, ticket);
        }
    }
}
