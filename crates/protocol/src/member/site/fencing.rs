//! What the fence daemon knows of the ticket against what this site believes (docs/dev/protocol.md, "A site's ticket").

use alloc::boxed::Box;
use sitegate_mutant::planted;

use super::Site;
use crate::ids::{TicketName, Token};
use crate::member::tenure::{Progress, Tenure};
use crate::member::ticket::{Local, Stage, State};
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, FenceReport, Order};
use sitegate_types::{Deadline, Now};

impl Site<'_> {
    /// The fence daemon has said how everything stands.
    pub(in crate::member) fn reconcile(&mut self, ticket: &TicketName, local: &mut Local) {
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
                let (token, deadline) = (tenure.terms.token, tenure.countdown.ordered());
                self.cx.order(Order::Arm(ticket.clone(), token, deadline), Some(deadline));
                State::Arming(tenure)
            }
            State::Arming(tenure) | State::Held(tenure) => {
                let deadline = deadline_of(tenure.terms.token);
                let state = self.still_armed(ticket, tenure, receipt, deadline, State::Held);
                if let State::Held(tenure) = &state {
                    self.run_again(ticket, tenure);
                }
                state
            }
            State::Leaving(tenure, why, _) if report.and_then(|r| r.fencing) >= Some(tenure.terms.token) => {
                // The plan that was ordered goes on; ordering it again joins it.
                self.cx.order(Order::Fence(ticket.clone(), tenure.terms.token, FenceReason::Release), None);
                State::Leaving(tenure, why, Stage::Fencing)
            }
            State::Leaving(tenure, why, stage) => {
                let token = tenure.terms.token;
                let leaving = |tenure| State::Leaving(tenure, why, stage);
                let state = self.still_armed(ticket, tenure, receipt, deadline_of(token), leaving);
                if matches!(state, State::Leaving(..)) {
                    let again = match stage {
                        Stage::Stopping => Order::Stop(ticket.clone(), token),
                        Stage::Fencing => Order::Fence(ticket.clone(), token, FenceReason::Release),
                    };
                    self.cx.order(again, None);
                }
                state
            }
            State::Fencing { token, reason } => self.fence_now(ticket, token, receipt, reason),
            state @ State::Stopped { .. } => state,
        }
    }

    /// A tenure across a restart of the fence daemon: it goes on if that is still armed for it.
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

    /// Orders again the program whose end a break of the line may have swallowed.
    fn run_again(&mut self, ticket: &TicketName, tenure: &Tenure) {
        let token = tenure.terms.token;
        match tenure.progress {
            Progress::Starting => {
                self.cx
                    .order(Order::Start(ticket.clone(), token), Some(self.cx.countdown(tenure).deadline()));
            }
            Progress::Restarting => self.cx.order(Order::Stop(ticket.clone(), token), None),
            Progress::Running | Progress::Asking { .. } | Progress::GivingUp => {}
        }
    }

    fn fence_now(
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

    pub(in crate::member) fn on_arm_refused(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
    ) {
        if matches!(&local.state, State::Arming(tenure) if tenure.terms.token == token) {
            local.state = self.fence_now(ticket, token, local.receipt, FenceReason::Unknown);
            self.cx.drive_soon(now, ticket);
        }
    }

    /// Nothing runs under `token` any more.
    pub(in crate::member) fn on_receipt(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
    ) {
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
            // The deadman was faster than this daemon, or somebody fenced by hand.
            State::Arming(mut tenure) | State::Held(mut tenure) if tenure.terms.token <= token => {
                self.cx.leave_cohort(ticket, &mut tenure);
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

    /// What an idle site does about a resource that its fence daemon reported as armed: goes on with the tenure of an
    /// earlier life, or fences.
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
