//! The state machine of one leased ticket at a site (docs/dev/protocol.md, "A site's ticket").

mod acquire;
mod group;
mod hold;
mod propose;
mod receipts;
mod resources;
mod settle;

use alloc::boxed::Box;

use sitegate_mutant::planted;
use sitegate_types::{Deadline, Now};

use super::awaited::Presence;
use super::deadlines;
use super::drill;
use super::flapping;
use super::heartbeats::Heartbeats;
use super::related::Related;
use super::takers;
use super::tenure::Tenure;
use super::ticket::{Local, Stage, State};
use crate::ids::{TicketName, Token};
use crate::key::Key;
use crate::member::consensus::acceptor::Acceptor;
use crate::member::consensus::proposer::Proposer;
use crate::member::consensus::round::Aim;
use crate::member::context::Context;
use crate::member::lost_hosts;
use crate::message::Body;
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, Order};
use crate::ownership::{Takeover, Tenancy};
use crate::timer::Soonest;
use crate::value::Intent;

/// This site's logic for one ticket. The ticket's local state is passed in, and no other ticket's is
/// reachable.
pub(crate) struct Site<'a> {
    pub(crate) cx: &'a mut Context,
    pub(crate) acceptor: &'a Acceptor,
    pub(crate) proposer: &'a mut Proposer,
    pub(crate) heartbeats: &'a Heartbeats,
    /// Whether the fence daemon is connected. Without it, nothing is acquired.
    pub(crate) fence_up: bool,
    /// The state of the ticket's dependencies and dependents.
    pub(crate) related: Related,
}

impl Site<'_> {
    /// Takes every action that is due for the ticket, and returns its next wake-up. Idempotent.
    pub(crate) fn step(&mut self, now: Now, ticket: &TicketName, local: &mut Local) -> Soonest {
        let mut soonest = Soonest::default();
        if local.drill.is_some() {
            let mut successors = self.successors(now, ticket);
            successors.retain(|site| {
                local.state.tenure().is_none()
                    || takers::may_hand_over(self.cx, now, ticket, *site, self.fence_up, &[])
            });
            let has_successor = takers::has_taker(self.cx, now, ticket, local, &successors);
            drill::step(self.cx, now, ticket, local, has_successor, &mut soonest);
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
        // After an attestation another site may start at once, whatever this one is doing.
        let is_attested = |token| self.cx.intent(ticket).is_some_and(|intent| intent.attests(token));
        match state {
            State::Resuming { token, .. } if is_attested(token) => {
                self.stop_resuming(ticket, token, FenceReason::Attested)
            }
            State::Arming(tenure) | State::Held(tenure) | State::Leaving(tenure, ..)
                if is_attested(tenure.terms.token) =>
            {
                self.lose(ticket, tenure, FenceReason::Attested)
            }
            State::Idle => self.step_idle(now, ticket, local, soonest),
            State::Resuming { token, deadline } => self.step_resuming(now, ticket, token, deadline, soonest),
            State::Arming(tenure) => {
                // An unconfirmed arming may still have happened, so only a receipt ends it.
                if tenure.countdown.ordered().has_passed(now) {
                    return self.lose(ticket, tenure, FenceReason::Lost);
                }
                // The fence plan has grown since this lease was proposed, and nothing has started under it
                // yet.
                let is_new = tenure.ballot.token() == tenure.terms.token;
                if is_new && self.cx.settings.outruns_plans(ticket, &tenure.terms) {
                    return self.lose(ticket, tenure, FenceReason::Unknown);
                }
                soonest.deadline(tenure.countdown.ordered());
                State::Arming(tenure)
            }
            State::Held(tenure) => self.step_held(now, ticket, tenure, local, soonest),
            State::Leaving(tenure, why, stage) => {
                let deadline = deadlines::leaving_until(self.cx, ticket, &tenure, stage);
                // No receipt will come, so only the expiry of the lease can end this wait.
                let is_hopeless = stage == Stage::Fencing
                    && tenure.terms.takeover == Takeover::Timed
                    && self.cx.reviews.of(ticket).awaits_expiry == Some(tenure.terms.token)
                    && !planted!(SilentNodeAwaited);
                if deadline.has_passed(now) || is_hopeless {
                    return self.lose(ticket, tenure, FenceReason::Lost);
                }
                soonest.deadline(deadline);
                if stage == Stage::Draining && !self.keep_group_whole(now, ticket, &tenure, soonest) {
                    return self.stop_after_followers(ticket, tenure, why);
                }
                if stage == Stage::Stopping && self.skips_stop(ticket) && !planted!(StopAwaited) {
                    return self.fence_leaving(ticket, tenure, why);
                }
                State::Leaving(tenure, why, stage)
            }
            State::Fencing { token, .. } => {
                self.keep_from_others(now, ticket, token, local, soonest);
                state
            }
            State::Stopped { .. } if local.drill.is_some() => state,
            State::Stopped { .. } if self.takes_back(now, ticket, local) => {
                self.end_own_round(ticket);
                self.step_idle(now, ticket, local, soonest)
            }
            State::Stopped { token, lost } => self.step_stopped(now, ticket, token, lost, local, soonest),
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
        let is_orphaned = matches!(self.related.leader, Some(Presence::Absent | Presence::Lost));
        if is_orphaned || (deadline.has_passed(now) && !planted!(ResumesLate)) {
            return self.stop_resuming(ticket, token, FenceReason::Lost);
        }
        soonest.deadline(deadline);
        // A follower's deadline is cut to its leader's lease, so the leader resumes first.
        if self.related.leader != Some(Presence::Resuming) {
            self.begin_or_wait(now, ticket, 0, Aim::Resume, soonest);
        }
        State::Resuming { token, deadline }
    }

    fn stop_resuming(&mut self, ticket: &TicketName, token: Token, reason: FenceReason) -> State {
        self.end_own_round(ticket);
        self.cx.order(Order::Fence(ticket.clone(), token, reason), None);
        State::Fencing { token, reason }
    }

    fn step_stopped(
        &mut self,
        now: Now,
        ticket: &TicketName,
        token: Token,
        lost: bool,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> State {
        let me = self.cx.me();
        let is_own = |t: &Tenancy| {
            t.site == me && t.token == token && !lost_hosts::is_predecessors_lease(self.cx, ticket, t)
        };
        if !self.cx.ownership(ticket).held().is_some_and(is_own) {
            self.end_own_round(ticket);
            soonest.boot(now.boot);
            return State::Idle;
        }
        let is_counted = (lost && !local.lapsed) || local.counted_loss == Some(token);
        local.counted_loss =
            (is_counted && flapping::is_return_free(self.cx, ticket, local.has_failed())).then_some(token);
        // After the release another site starts the ticket at once.
        if !self.trusts_receipt(ticket, local) {
            self.keep_from_others(now, ticket, token, local, soonest);
        } else if self.related.followers_stopped || planted!(ReleasedBeforeFollowers) {
            self.begin_or_wait(now, ticket, 0, Aim::Release(token), soonest);
        }
        State::Stopped { token, lost }
    }

    /// Whether the receipt shows that nothing runs: the plan is sound, and `status` has not found the service
    /// since.
    fn trusts_receipt(&self, ticket: &TicketName, local: &Local) -> bool {
        let is_void = self.cx.settings.plans(ticket).is_void && !planted!(VoidReceiptReleased);
        let is_stray = local.is_stray && !planted!(StrayReleased);
        !is_void && !is_stray
    }

    /// After a failed drill, proposes the lost lease as `confirmed`, so that no site takes over by the clock.
    fn keep_from_others(
        &mut self,
        now: Now,
        ticket: &TicketName,
        token: Token,
        local: &Local,
        soonest: &mut Soonest,
    ) {
        if local.failed_drill != Some(token) || self.own_tenure(ticket) != Some(token) {
            return;
        }
        let is_timed = self.cx.ownership(ticket).held().is_some_and(|it| it.takeover == Takeover::Timed);
        if is_timed || !self.cx.is_chosen(&Key::Ownership(ticket.clone())) {
            self.begin_or_wait(now, ticket, 0, Aim::Renew, soonest);
        }
    }

    fn leave(&mut self, ticket: &TicketName, mut tenure: Box<Tenure>, why: GiveUp) -> State {
        deadlines::leave_cohort(self.cx, ticket, &mut tenure);
        let token = tenure.terms.token;
        self.end_own_round(ticket);
        self.cx.note(Note::Relinquishing(ticket.clone(), token, why));
        self.stop_after_followers(ticket, tenure, why)
    }

    fn stop_after_followers(&mut self, ticket: &TicketName, tenure: Box<Tenure>, why: GiveUp) -> State {
        if !self.related.followers_stopped && !planted!(StoppedBeforeFollowers) {
            return State::Leaving(tenure, why, Stage::Draining);
        }
        if self.skips_stop(ticket) {
            return self.fence_leaving(ticket, tenure, why);
        }
        self.cx.order(Order::Stop(ticket.clone(), tenure.terms.token), None);
        State::Leaving(tenure, why, Stage::Stopping)
    }

    /// The reason for a voluntary fence. A reset during a `Release` counts as a failed stop, and keeps the
    /// site from the ticket. That must not happen after `--no-stop`, since a fenced node has to rejoin.
    fn release_reason(&self, ticket: &TicketName) -> FenceReason {
        if self.skips_stop(ticket) { FenceReason::Revoked } else { FenceReason::Release }
    }

    /// Whether the ticket is fenced without its `stop` hook. A leader is fenced only after its followers, so
    /// `--no-stop` covers those too.
    fn skips_stop(&self, ticket: &TicketName) -> bool {
        let mut covering = self.cx.settings.dependencies.leaders(ticket).chain([ticket]);
        covering.any(|name| self.cx.intent(name).is_some_and(Intent::skips_stop))
    }

    /// Ends the lease for good, and fences. No later ack revives it.
    fn lose(&mut self, ticket: &TicketName, mut tenure: Box<Tenure>, reason: FenceReason) -> State {
        deadlines::leave_cohort(self.cx, ticket, &mut tenure);
        let token = tenure.terms.token;
        self.end_own_round(ticket);
        self.cx.note(Note::Lost(ticket.clone(), token));
        self.cx.order(Order::Fence(ticket.clone(), token, reason), None);
        self.cx.send_to_all(&Body::Forgo { tickets: alloc::vec![(ticket.clone(), tenure.ballot)] });
        State::Fencing { token, reason }
    }

    fn begin_or_wait(&mut self, now: Now, ticket: &TicketName, rank: u8, aim: Aim, soonest: &mut Soonest) {
        let key = Key::Ownership(ticket.clone());
        let until = self.proposer.contended_until(self.cx, &key);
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
