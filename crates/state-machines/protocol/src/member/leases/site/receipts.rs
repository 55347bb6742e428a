//! Reconciles a ticket with the fence daemon's reports and receipts.

use alloc::boxed::Box;

use sitegate_mutant::planted;
use sitegate_types::{Arming, Deadline, Now};

use super::Site;
use crate::ids::{TicketName, Token};
use crate::member::leases::deadlines;
use crate::member::leases::rest;
use crate::member::leases::tenure::{Progress, Tenure};
use crate::member::leases::ticket::{Local, Stage, State};
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, FenceReport, Order};

impl Site<'_> {
    /// Reconciles the ticket's state with the fence daemon's report after a new connection.
    pub(crate) fn reconcile(&mut self, ticket: &TicketName, local: &mut Local) {
        let report = local.report.take();
        local.receipt = local.receipt.max(report.as_ref().and_then(|r| r.receipt));
        let state = core::mem::take(&mut local.state);
        local.state = self.reconciled(ticket, state, local.receipt, report.as_deref());
        if local.state == State::Idle {
            local.report = report;
        }
    }

    fn reconciled(
        &mut self,
        ticket: &TicketName,
        state: State,
        receipt: Option<Token>,
        report: Option<&FenceReport>,
    ) -> State {
        let armed = report.and_then(|r| r.armed);
        let deadline_of = |token| armed.filter(|(t, _)| *t == token).map(|(_, deadline)| deadline);
        match state {
            State::Idle => State::Idle,
            State::Resuming { token, .. } => match deadline_of(token) {
                Some(deadline) => State::Resuming { token, deadline },
                None => self.fence_now(ticket, token, receipt, FenceReason::Unknown),
            },
            State::Arming(tenure) if armed.is_none() && receipt < Some(tenure.terms.token) => {
                let token = tenure.terms.token;
                let deadline = tenure.countdown.ordered();
                self.cx.arm(Arming { resource: ticket.clone(), token, deadline });
                State::Arming(tenure)
            }
            State::Arming(tenure) | State::Held(tenure) => {
                let deadline = deadline_of(tenure.terms.token);
                let mut state = self.still_armed(ticket, tenure, receipt, deadline, State::Held);
                if let State::Held(tenure) = &mut state {
                    self.run_again(ticket, tenure);
                }
                state
            }
            State::Leaving(tenure, why, stage)
                if stage != Stage::Draining && report.and_then(|r| r.fencing) >= Some(tenure.terms.token) =>
            {
                // The plan is already running. A repeated order waits for the same receipt.
                self.cx.order(
                    Order::Fence(ticket.clone(), tenure.terms.token, self.release_reason(ticket)),
                    None,
                );
                State::Leaving(tenure, why, Stage::Fencing)
            }
            State::Leaving(tenure, why, stage) => {
                let token = tenure.terms.token;
                let leaving = |tenure| State::Leaving(tenure, why, stage);
                let state = self.still_armed(ticket, tenure, receipt, deadline_of(token), leaving);
                let again = match stage {
                    Stage::Draining => None,
                    Stage::Stopping => Some(Order::Stop(ticket.clone(), token)),
                    Stage::Fencing => Some(Order::Fence(ticket.clone(), token, self.release_reason(ticket))),
                };
                if let Some(again) = again.filter(|_| matches!(state, State::Leaving(..))) {
                    self.cx.order(again, None);
                }
                state
            }
            State::Fencing { token, reason } => self.fence_now(ticket, token, receipt, reason),
            state @ State::Stopped { .. } => state,
        }
    }

    /// Continues a lease after a reconnection if the fence daemon is still armed for it.
    fn still_armed(
        &mut self,
        ticket: &TicketName,
        mut tenure: Box<Tenure>,
        receipt: Option<Token>,
        deadline: Option<Deadline>,
        state: impl Fn(Box<Tenure>) -> State,
    ) -> State {
        let token = tenure.terms.token;
        match deadline {
            Some(deadline) => {
                tenure.countdown.armed_until(deadline);
                state(tenure)
            }
            None if receipt >= Some(token) => {
                self.end_own_round(ticket);
                self.cx.note(Note::Lost(ticket.clone(), token));
                State::Stopped { token, lost: true }
            }
            None => self.lose(ticket, tenure, FenceReason::Lost),
        }
    }

    /// Repeats the order for a hook whose result may have been lost with the connection.
    fn run_again(&mut self, ticket: &TicketName, tenure: &mut Tenure) {
        match tenure.progress {
            Progress::Starting => self.start_or_wait(ticket, tenure),
            Progress::Restarting => self.cx.order(Order::Stop(ticket.clone(), tenure.terms.token), None),
            Progress::Waiting
            | Progress::Running
            | Progress::Asking { .. }
            | Progress::GivingUp
            | Progress::Unfit(_)
            | Progress::Draining => {}
        }
    }

    pub(super) fn fence_now(
        &mut self,
        ticket: &TicketName,
        token: Token,
        receipt: Option<Token>,
        reason: FenceReason,
    ) -> State {
        self.end_own_round(ticket);
        if receipt >= Some(token) {
            return State::Stopped { token, lost: reason != FenceReason::Release };
        }
        self.cx.order(Order::Fence(ticket.clone(), token, reason), None);
        State::Fencing { token, reason }
    }

    pub(crate) fn on_arm_refused(&mut self, now: Now, ticket: &TicketName, local: &mut Local, token: Token) {
        let State::Arming(tenure) = &local.state else { return };
        if tenure.terms.token == token {
            // Nothing has started under a new token, so this is no failover that counts towards
            // `takeover-limit`.
            let is_new = tenure.ballot.token() == token;
            let reason = if is_new { FenceReason::Release } else { FenceReason::Unknown };
            rest::after_refusal(now, local);
            local.state = self.fence_now(ticket, token, local.receipt, reason);
            self.cx.drive_soon(now, ticket);
        }
    }

    /// Handles a receipt: nothing runs under `token` any more.
    pub(crate) fn on_receipt(&mut self, now: Now, ticket: &TicketName, local: &mut Local, token: Token) {
        local.receipt = local.receipt.max(Some(token));
        self.cx.note(Note::Fenced(ticket.clone(), token));
        local.state = match core::mem::take(&mut local.state) {
            State::Fencing { token: t, reason } if t <= token => {
                State::Stopped { token: t, lost: reason != FenceReason::Release }
            }
            State::Leaving(tenure, why, _) if tenure.terms.token <= token => {
                self.end_own_round(ticket);
                State::Stopped {
                    token: tenure.terms.token,
                    lost: matches!(why, GiveUp::Unhealthy | GiveUp::Unmet),
                }
            }
            // The deadman has fenced before this daemon noticed the deadline, or an operator has fenced by
            // hand.
            State::Arming(mut tenure) | State::Held(mut tenure) if tenure.terms.token <= token => {
                local.lapsed = self.lapses(&tenure) || local.drill.is_some();
                deadlines::leave_cohort(self.cx, ticket, &mut tenure);
                self.end_own_round(ticket);
                self.cx.note(Note::Lost(ticket.clone(), tenure.terms.token));
                State::Stopped { token: tenure.terms.token, lost: true }
            }
            State::Resuming { token: t, .. } if t <= token => {
                self.end_own_round(ticket);
                State::Stopped { token: t, lost: true }
            }
            other => other,
        };
        self.cx.drive_soon(now, ticket);
    }

    /// Handles an idle site's report that a resource is armed or being fenced: resumes an earlier life's
    /// lease, or fences.
    pub(super) fn take_up_report(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
    ) -> Option<State> {
        let report = local.report.take()?;
        if let Some((token, deadline)) = report.armed {
            let me = self.cx.me();
            let mine = self.cx.ownership(ticket).held().is_some_and(|t| t.site == me && t.token == token);
            let past = deadline.has_passed(now) && !planted!(ResumesLate);
            if mine && !past && local.receipt < Some(token) {
                return Some(State::Resuming { token, deadline });
            }
            return Some(self.fence_now(ticket, token, local.receipt, FenceReason::Unknown));
        }
        report.fencing.map(|token| self.fence_now(ticket, token, local.receipt, FenceReason::Lost))
    }
}
