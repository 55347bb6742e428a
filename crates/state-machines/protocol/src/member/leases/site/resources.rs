//! The beginning of a lease, and the start and stop of its resources.

use alloc::boxed::Box;

use sitegate_mutant::planted;
use sitegate_types::{Arming, Boot, Now};

use super::Site;
use crate::ids::{Ballot, MemberId, TicketName, Token};
use crate::member::conditions;
use crate::member::consensus::round::Aim;
use crate::member::consensus::votes::Votes;
use crate::member::leases::awaited::Presence;
use crate::member::leases::deadlines;
use crate::member::leases::rest;
use crate::member::leases::tenure::{Failure, Progress, Tenure};
use crate::member::leases::ticket::{Delay, Local, Readiness, Stage, State};
use crate::member::leases::way_back;
use crate::message::RequestId;
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, Order};
use crate::ownership::{Ownership, Tenancy};
use crate::refusal::TicketRefusal;

impl Site<'_> {
    /// Handles the `ownership` that this site's own round has chosen.
    #[expect(clippy::too_many_arguments, reason = "they are the choice")]
    pub(crate) fn on_chosen(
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
                local.delay = Delay::None;
                local.lapsed = false;
                local.counted_loss = local.counted_loss.and(Some(terms.token));
                rest::end(self.cx, ticket, local);
                self.cx.note(Note::Acquired(ticket.clone(), terms.token));
                self.arm(now, ticket, local, terms.clone(), ballot, votes)
            }
            (State::Resuming { token, .. }, Ownership::Held(terms)) if aim == Aim::Resume => {
                self.cx.note(Note::Resumed(ticket.clone(), token));
                self.arm(now, ticket, local, terms.clone(), ballot, votes)
            }
            (State::Stopped { token, .. }, Ownership::Free { .. }) if aim == Aim::Release(token) => {
                self.cx.note(Note::Released(ticket.clone(), token));
                local.poll = None;
                if self.flap_delay(ticket, local).is_some() {
                    self.cx.note(Note::Flapping(ticket.clone()));
                }
                State::Idle
            }
            (mut state, Ownership::Held(terms)) => {
                if let Some(tenure) = state.tenure_mut().filter(|t| t.terms.token == terms.token) {
                    let configured = self.cx.settings.tickets.get(ticket).map(|ticket| ticket.expire);
                    deadlines::leave_cohort(self.cx, ticket, tenure);
                    tenure.renewed(terms.clone(), ballot, votes, configured, now);
                    // A drill may have begun during the round.
                    tenure.is_forgone = local.drill.is_some();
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
        tenure.has_waived_deadline |= ballot.token() != token && planted!(SelfRenewsAfterRestart);
        let Some(deadline) = deadlines::lease_end(self.cx, ticket, &tenure) else {
            // A majority has just voted, so this should not happen. Without one there is no lease.
            return State::Fencing { token, reason: FenceReason::Unknown };
        };
        // The leader may have begun to stop during the vote. It waits only for followers that it knows are
        // here.
        let is_new = ballot.token() == token;
        tenure.unstarted_since = local.preceding.filter(|_| is_new);
        let is_left =
            is_new && matches!(self.related.leader, Some(Presence::Stopping | Presence::Restarting));
        let Some(latest) = self.related.latest.filter(|_| !is_left) else {
            let reason = if is_new { FenceReason::Release } else { FenceReason::Lost };
            return self.fence_now(ticket, token, local.receipt, reason);
        };
        let deadline = deadline.earlier(latest);
        local.never_armed = None;
        self.cx.arm(Arming { resource: ticket.clone(), token, deadline });
        tenure.countdown.order(deadline);
        State::Arming(tenure)
    }

    /// Handles the confirmed arming. Only now may the resources start.
    pub(crate) fn on_armed(&mut self, local: &mut Local, arming: &Arming, progress: Progress) {
        let Arming { resource: ref ticket, token, deadline } = *arming;
        local.state = match core::mem::take(&mut local.state) {
            State::Arming(mut tenure) if tenure.terms.token == token => {
                tenure.countdown.acknowledge(deadline);
                local.refused_since = None;
                local.counted_loss = None;
                self.cx.note(Note::Held(ticket.clone(), token, deadline));
                tenure.progress = progress;
                if tenure.progress == Progress::Starting {
                    self.start_or_wait(ticket, &mut tenure);
                }
                State::Held(tenure)
            }
            other => other,
        };
    }

    /// Starts the ticket at once if it has no dependencies. Otherwise a later step starts it once they have
    /// started.
    pub(super) fn start_or_wait(&mut self, ticket: &TicketName, tenure: &mut Tenure) {
        if self.cx.settings.dependencies.needs(ticket).is_empty() || planted!(StartedUnasked) {
            self.start(ticket, tenure);
        } else {
            tenure.progress = Progress::Waiting;
        }
    }

    pub(super) fn start(&mut self, ticket: &TicketName, tenure: &mut Tenure) {
        tenure.progress = Progress::Starting;
        tenure.has_stopped = false;
        // Acks may extend the lease during the commit, so only the fence daemon knows whether this is too late.
        self.cx.order(Order::Start(ticket.clone(), tenure.terms.token), None);
    }

    pub(crate) fn on_started(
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
        tenure.has_failed_start = !well;
        if well {
            local.retreat = None;
            tenure.unstarted_since = None;
            tenure.was_unmanaged = false;
            tenure.is_overdue = false;
            tenure.progress = Progress::Running;
            tenure.restart_at = Boot(0);
            self.cx.drive_soon(now, ticket);
        } else {
            self.on_unhealthy(now, ticket, local, token, Failure::Start);
        }
    }

    /// Handles the end of the stop hook, which is followed by a fence or a restart. A service whose stop has
    /// failed is never started again before its fence plan has run.
    pub(crate) fn on_stopped(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        well: bool,
    ) {
        local.state = match core::mem::take(&mut local.state) {
            State::Leaving(tenure, why, stage) if tenure.terms.token == token && stage != Stage::Draining => {
                self.fence_leaving(ticket, tenure, why)
            }
            State::Held(mut tenure)
                if tenure.terms.token == token && tenure.progress == Progress::Restarting =>
            {
                tenure.has_stopped = well;
                let rechecks = self.cx.settings.local.get(ticket).is_some_and(|it| it.check_repeats);
                if well && rechecks && !planted!(RestartedUnchecked) {
                    local.readiness = Readiness::Unknown;
                    tenure.progress = Progress::Unfit(self.cx.request_id());
                    State::Held(tenure)
                } else if well {
                    self.start_or_wait(ticket, &mut tenure);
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

    pub(super) fn fence_leaving(
        &mut self,
        ticket: &TicketName,
        mut tenure: Box<Tenure>,
        why: GiveUp,
    ) -> State {
        deadlines::leave_cohort(self.cx, ticket, &mut tenure);
        let reason = match why {
            GiveUp::Unhealthy => FenceReason::Unhealthy,
            _ => self.release_reason(ticket),
        };
        self.cx.order(Order::Fence(ticket.clone(), tenure.terms.token, reason), None);
        if planted!(ReleasesUnfenced) {
            return State::Stopped { token: tenure.terms.token, lost: false };
        }
        State::Leaving(tenure, why, Stage::Fencing)
    }

    /// Handles another site's answer to an unhealthy holder's `Willing`.
    pub(crate) fn on_successor(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        from: MemberId,
        request: RequestId,
        refusal: Option<TicketRefusal>,
    ) {
        let State::Held(tenure) = &mut local.state else { return };
        match &mut tenure.progress {
            Progress::Asking { id, open, has_last_resort, .. } if *id == request => {
                open.remove(&from);
                // Resting never beats running: a site that cannot start yields to one that merely rests.
                *has_last_resort |= tenure.has_failed_start && refusal == Some(TicketRefusal::Resting);
            }
            Progress::Unfit(id) if *id == request => {}
            _ => return,
        }
        // The ticket may have been paused since the question was sent.
        let could_take = conditions::could_take(self.cx, now, ticket, from)
            || way_back::target(self.cx, now, ticket, tenure) == Some(from);
        if refusal.is_none() && could_take {
            tenure.progress = Progress::GivingUp;
        }
        self.cx.drive_soon(now, ticket);
    }
}
