//! The state machine of one leased ticket at a site (docs/dev/protocol.md, "A site's ticket").

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::{Arming, Boot, Deadline, Guard, Now, Span};

use super::alone;
use super::awaited::Presence;
use super::deadlines;
use super::drill;
use super::flapping;
use super::heartbeats::Heartbeats;
use super::readiness::{self, CHECK_AGAIN};
use super::related::{Related, Started};
use super::rest;
use super::takers;
use super::tenure::{FORGIVEN_AFTER, Progress, START_AGAIN, Tenure};
use super::ticket::{Delay, Local, Readiness, Stage, State, Waiter};
use crate::attributes::Occasion;
use crate::ids::{Ballot, MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::conditions;
use crate::member::consensus::acceptor::Acceptor;
use crate::member::consensus::proposer::Proposer;
use crate::member::consensus::round::{Aim, Found, Knowledge, Phase, Round};
use crate::member::consensus::votes::Votes;
use crate::member::context::Context;
use crate::member::lost_hosts;
use crate::membership::MemberStatus;
use crate::message::{Body, RequestId};
use crate::note::{Bar, GiveUp, Note};
use crate::order::{FenceReason, FenceReport, Order};
use crate::ownership::{FreeReason, Ownership, Takeover, Takeovers, Tenancy};
use crate::refusal::Refusal;
use crate::revision::Revision;
use crate::timer::Soonest;
use crate::value::{Intent, Standby, StandbyMode, Wanted};

/// The head start, in heartbeats, that the target of a grant or move gets before another site tries.
const COURTESY_HEARTBEATS: u64 = 5;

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
                    || takers::may_hand_over(self.cx, now, ticket, *site, self.fence_up)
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
        match state {
            State::Idle => self.step_idle(now, ticket, local, soonest),
            State::Resuming { token, deadline } => self.step_resuming(now, ticket, token, deadline, soonest),
            State::Arming(tenure) => {
                // An unconfirmed arming may still have happened, so only a receipt ends it.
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
                let deadline = deadlines::leaving_until(self.cx, ticket, &tenure, stage);
                // Silent nodes fence by their own deadlines, so only the expiry of the lease can end this wait.
                let is_hopeless = stage == Stage::Fencing
                    && tenure.terms.takeover == Takeover::Timed
                    && self.cx.reviews.of(ticket).awaits_silent_nodes == Some(tenure.terms.token)
                    && !planted!(SilentNodeAwaited);
                if deadline.has_passed(now) || is_hopeless {
                    return self.lose(ticket, tenure, FenceReason::Lost);
                }
                soonest.deadline(deadline);
                if stage == Stage::Draining {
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
            self.end_own_round(ticket);
            self.cx.order(Order::Fence(ticket.clone(), token, FenceReason::Lost), None);
            return State::Fencing { token, reason: FenceReason::Lost };
        }
        soonest.deadline(deadline);
        // A follower's deadline is cut to its leader's lease, so the leader resumes first.
        if self.related.leader != Some(Presence::Resuming) {
            self.begin_or_wait(now, ticket, 0, Aim::Resume, soonest);
        }
        State::Resuming { token, deadline }
    }

    fn step_stopped(
        &mut self,
        now: Now,
        ticket: &TicketName,
        token: Token,
        lost: bool,
        local: &Local,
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
        // After the release another site starts the ticket at once.
        if !self.trusts_receipt(ticket, local) {
            self.keep_from_others(now, ticket, token, local, soonest);
        } else if self.related.followers_stopped || planted!(ReleasedBeforeFollowers) {
            self.begin_or_wait(now, ticket, 0, Aim::Release(token), soonest);
        }
        State::Stopped { token, lost }
    }

    /// Whether the receipt shows that nothing runs: the plan is sound, and `status` has not found the service since.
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

    /// A leader is fenced only after its followers, so `--no-stop` covers those too.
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

    // Idle: when the site tries to acquire the ticket (docs/dev/protocol.md, "Who acquires").

    fn step_idle(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> State {
        if let Some(state) = self.take_up_report(now, ticket, local) {
            return self.next_state(now, ticket, state, local, soonest);
        }
        if self
            .cx
            .ownership(ticket)
            .held()
            .is_some_and(|t| lost_hosts::is_predecessors_lease(self.cx, ticket, t))
        {
            self.end_own_round(ticket);
            return State::Idle;
        }
        if let Some(token) = self.unfenced_tenure(ticket, local) {
            if self.fence_up {
                self.cx.order(Order::Fence(ticket.clone(), token, FenceReason::Unknown), None);
                return State::Fencing { token, reason: FenceReason::Unknown };
            }
            return State::Idle; // the fence daemon will report
        }
        local.lapsed &= self.own_tenure(ticket).is_some();
        if let Some(token) =
            self.unreleased_tenure(ticket, local).filter(|_| !self.takes_back(now, ticket, local))
        {
            self.withdraw(ticket);
            return self.step_stopped(now, ticket, token, true, local, soonest);
        }
        rest::step(self.cx, now, ticket, local, self.fence_up, soonest);
        self.answer_askers(now, ticket, local, soonest);
        if self.step_settle(now, ticket, local, soonest) {
            return State::Idle;
        }
        if let Some(preferred) = self.would_hold(now, ticket, local) {
            self.step_candidate(now, ticket, local, preferred, soonest);
        } else {
            (local.eligible, local.delay) = (None, Delay::None);
            self.withdraw(ticket);
        }
        State::Idle
    }

    /// The token of a lease of this site that is in the register but has no receipt. A token that this
    /// process proposed and never armed needs none, unless other sites wait for a receipt and this site will
    /// not try again.
    fn unfenced_tenure(&self, ticket: &TicketName, local: &Local) -> Option<Token> {
        if planted!(TakesOwnUnfenced) {
            return None;
        }
        if planted!(WritesOffOwn) {
            return None;
        }
        let steps_back =
            || self.cx.standby_mode(self.cx.me()) != StandbyMode::Online || !self.cx.takes_tickets();
        let is_awaited = || {
            let is_confirmed =
                self.cx.ownership(ticket).held().is_some_and(|t| t.takeover == Takeover::Confirmed);
            is_confirmed && steps_back() && !planted!(UnusedProposalKept)
        };
        let settled =
            |token| local.receipt >= Some(token) || (local.never_armed == Some(token) && !is_awaited());
        self.own_tenure(ticket).max(local.hearsay).filter(|&token| !settled(token))
    }

    /// The token of a lease that this site has fenced but not yet released. Other sites may be waiting for
    /// the release.
    fn unreleased_tenure(&self, ticket: &TicketName, local: &Local) -> Option<Token> {
        self.own_tenure(ticket).filter(|&token| local.receipt >= Some(token))
    }

    /// Whether this site acquires the ticket again without releasing it first, which would only let other
    /// sites in.
    fn takes_back(&self, now: Now, ticket: &TicketName, local: &Local) -> bool {
        let is_fit = local.resting.is_none() && !matches!(local.readiness, Readiness::Failed(_));
        let is_vacated =
            || self.cx.intent(ticket).is_some_and(|intent| intent.vacate >= self.own_tenure(ticket));
        local.lapsed
            && is_fit
            && self.trusts_receipt(ticket, local)
            && self.related.followers_stopped
            && !is_vacated()
            && self.would_hold(now, ticket, local).is_some()
    }

    /// Whether the ending lease ends only for lack of a quorum.
    fn lapses(&self, tenure: &Tenure) -> bool {
        self.heartbeats.bar() == Some(Bar::Unheard)
            && tenure.progress == Progress::Running
            && !planted!(LapseOverlooked)
    }

    fn own_tenure(&self, ticket: &TicketName) -> Option<Token> {
        let me = self.cx.me();
        self.cx.ownership(ticket).held().filter(|t| t.site == me).map(|t| t.token)
    }

    /// `Some` with the preferred site if this site should hold the ticket, by the desired state that it knows
    /// or is writing.
    fn would_hold(&self, now: Now, ticket: &TicketName, local: &Local) -> Option<Option<MemberId>> {
        let intent = self.cx.intent(ticket);
        let preferred = match intent {
            _ if self.proposer.grants(ticket) => Some(self.cx.me()),
            Some(intent) => intent.wanted.preferred()?,
            None => return None,
        };
        let paused = intent.is_some_and(|intent| intent.paused);
        // A resting site is a candidate too, behind all others.
        let declines = local.resting.is_some() && planted!(RestingNeverTakes);
        let is_led = self.related.has_leader_started() || planted!(FollowerAcquiresAnywhere);
        let is_wanted = !paused && !declines && is_led && self.cx.settings.tickets.contains_key(ticket);
        // The ticket may still run at a site that claimed it while it was manual.
        let is_free = self.cx.claimants(ticket).next().is_none();
        let token = self.cx.ownership(ticket).token();
        let occasion = self.occasion(ticket, local, intent, local.last_tenure(token).unwrap_or(token));
        let is_able = || self.cx.firm_hindrance(now, ticket, self.fence_up, occasion).is_none();
        (is_wanted && is_free && !self.cx.awaits_settings() && is_able()).then_some(preferred)
    }

    /// The occasion on which this site would acquire the ticket, whose last lease had the token `last`.
    fn occasion(&self, ticket: &TicketName, local: &Local, intent: Option<&Intent>, last: Token) -> Occasion {
        match intent.filter(|_| !self.proposer.grants(ticket)) {
            Some(intent) => Occasion::of(intent, self.cx.me(), last, local.lapsed || local.resting.is_some()),
            // The quorum's attributes are tested when the grant is written.
            None => {
                if intent.is_some() {
                    Occasion::Granted
                } else {
                    Occasion::Held
                }
            }
        }
    }

    fn withdraw(&mut self, ticket: &TicketName) {
        let round = self.proposer.round_for(ticket);
        if round.is_some_and(|r| r.aim == Aim::Acquire && matches!(r.phase, Phase::Preparing(_))) {
            self.end_own_round(ticket);
        }
    }

    fn step_candidate(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        preferred: Option<MemberId>,
        soonest: &mut Soonest,
    ) {
        let is_behind = local.resting.is_some() || self.cx.own_state(ticket, self.fence_up).is_unready;
        let rank = self.cx.settings.candidate_rank(ticket, preferred, self.cx.me(), is_behind);
        // A follower has no other candidate than the site of its leader.
        let is_first = self.related.leader.is_some()
            || local.lapsed
            || (!is_behind && takers::has_target_dropped_out(self.cx, now, ticket, local, soonest));
        let rank = if is_first { 0 } else { rank };
        // All ranks begin to ask about `after` together, so that either all of them wait for it, or none.
        let first = if self.cx.settings.dependencies.needs(ticket).after.is_empty() { rank } else { 0 };
        if self.is_hindered(now, ticket, local, first, soonest)
            || self.is_delayed(now, local, rank, soonest)
            || (first != rank && self.is_hindered(now, ticket, local, rank, soonest))
        {
            return self.withdraw(ticket);
        }
        if readiness::is_ready(self.cx, now, ticket, local, soonest) {
            self.begin_or_wait(now, ticket, rank, Aim::Acquire, soonest);
            if self.proposer.round_for(ticket).is_some() {
                local.looked = Some(now.boot);
            }
        } else {
            self.withdraw(ticket);
        }
    }

    /// Whether a ticket in `after` keeps this site from trying now. Delaying only the start would not do: for
    /// a ticket without a start hook, clients take the arming for the start.
    fn is_delayed(&mut self, now: Now, local: &mut Local, rank: u8, soonest: &mut Soonest) -> bool {
        match (self.related.consult(soonest), local.delay) {
            (Started::No, _) => local.delay = Delay::Waiting,
            (Started::Unknown, Delay::None) => local.delay = Delay::Asking(now.boot),
            (Started::Unknown, Delay::Ended(_)) => return true,
            (Started::Yes, Delay::Asking(since))
                if now.boot < since.plus(self.cx.settings.timing.retry()) =>
            {
                local.delay = Delay::None;
            }
            (Started::Yes, Delay::Waiting | Delay::Asking(_)) => local.delay = Delay::Ended(now.boot),
            (Started::Yes | Started::Unknown, _) => {}
        }
        let Delay::Ended(at) = local.delay else { return local.delay != Delay::None };
        let until = at.plus(self.cx.settings.step().times(u64::from(rank)));
        if now.boot < until {
            soonest.boot(until);
        }
        now.boot < until
    }

    /// Whether another site's lease, or this site's rank, keeps it from trying now.
    fn is_hindered(
        &self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        rank: u8,
        soonest: &mut Soonest,
    ) -> bool {
        let Some(until) = self.hindered_until(now, ticket, local, rank) else { return false };
        match self.awaited_silence(now, ticket, rank) {
            Some(silence) => soonest.silence = Some(silence),
            None => soonest.boot(until),
        }
        true
    }

    /// While heartbeats keep renewing the guard, its end keeps moving. Returns the holder whose silence to
    /// wait for instead, and for how long.
    fn awaited_silence(&self, now: Now, ticket: &TicketName, rank: u8) -> Option<(MemberId, Span)> {
        let (holder, heard, guard) = self.acceptor.renewed_by(ticket)?;
        let is_held = self.cx.ownership(ticket).held().is_some_and(|tenancy| tenancy.site == holder);
        let after = self.cx.settings.step().times(u64::from(rank));
        let silence = guard.plus(after).minus(self.lead(ticket));
        (is_held && holder != self.cx.me() && now.boot < heard.boot.plus(silence))
            .then_some((holder, silence))
    }

    /// How long before a guard ends this site sends its Prepare, so that it is already parked by then.
    fn lead(&self, ticket: &TicketName) -> Span {
        self.cx.check_within(ticket).plus(self.cx.settings.step().times(2))
    }

    /// When to try again, if something keeps this site from trying now.
    fn hindered_until(&self, now: Now, ticket: &TicketName, local: &mut Local, rank: u8) -> Option<Boot> {
        let me = self.cx.me();
        if let Some(tenancy) = self.cx.ownership(ticket).held().filter(|t| t.site != me) {
            local.eligible = None;
            let attested = self.cx.intent(ticket).is_some_and(|intent| intent.attests(tenancy.token));
            if attested {
                return None;
            }
            // The same outage may have cut the holder off. It has the newest data, and needs a moment to
            // resume its heartbeats.
            let until = self.heartbeats.last_without_quorum(now).map(|at| at.plus(self.courtesy_span()));
            if until.is_some_and(|until| now.boot < until) && !planted!(OutageMovesTicket) {
                return until;
            }
            let guard = self.acceptor.guard_of(ticket).filter(|(holder, ..)| *holder != me);
            let guard = guard.map(|(_, _, guard)| guard);
            let is_confirmed = tenancy.takeover == Takeover::Confirmed && !planted!(ConfirmedNotAwaited);
            if is_confirmed || self.flap_delay(ticket, local).is_some() {
                let over = now.boot.plus(guard.map_or(Span::ZERO, |guard| guard.remaining(now)));
                return self.unconfirmed_until(now, ticket, local, tenancy.lease(), over);
            }
            return guard.and_then(|guard| self.guarded_until(now, ticket, guard, rank));
        }
        let steps = self.cx.settings.step().times(u64::from(rank));
        let ahead = u64::from(rank).min(self.cx.settings.sites().count().saturating_sub(1) as u64);
        let checking = ahead.saturating_sub(u64::from(self.better_site_gave_up(ticket, rank)));
        let checks = self.cx.check_within(ticket).times(checking);
        let since = *local.eligible.get_or_insert(now);
        let ranked =
            steps.plus(checks).plus(if rank == 0 { Span::ZERO } else { self.courtesy(ticket, local) });
        let at = since.boot.plus(match self.flap_delay(ticket, local) {
            None => ranked,
            Some(delay) if local.resting.is_none() && rest::was_last_holder(self.cx, ticket) => delay,
            Some(delay) => delay.plus(self.courtesy_span()).plus(self.cx.check_within(ticket)).plus(ranked),
        });
        (now.boot < at).then_some(at)
    }

    /// Whether a site of better rank has released the ticket by itself, so that waiting for its check would only prolong the outage.
    fn better_site_gave_up(&self, ticket: &TicketName, rank: u8) -> bool {
        let Ownership::Free { last_token, proof: FreeReason::Receipt, .. } = *self.cx.ownership(ticket)
        else {
            return false;
        };
        let (Some(intent), Some(holder)) =
            (self.cx.intent(ticket), MemberId::new(Ballot::of(last_token).member()))
        else {
            return false;
        };
        let preferred = intent.wanted.preferred().flatten();
        let commanded = preferred.is_some_and(|site| intent.gives(site, last_token));
        let is_better = holder != self.cx.me() && self.cx.settings.rank(ticket, preferred, holder) < rank;
        !commanded && is_better && !planted!(AwaitsLastHolder)
    }

    /// The extra head start of another site to which a command or this site has just given the ticket. The
    /// network may be slower than expected.
    fn courtesy(&self, ticket: &TicketName, local: &Local) -> Span {
        let (me, last) =
            (self.cx.me(), local.last_tenure(self.cx.ownership(ticket).token()).unwrap_or_default());
        let given = |intent: &Intent| {
            intent.wanted.preferred().flatten().is_some_and(|to| to != me && intent.gives(to, last))
        };
        let handed_over =
            local.resting.is_some() && rest::was_last_holder(self.cx, ticket) && !planted!(RestingTakesBack);
        if handed_over || (self.cx.intent(ticket).is_some_and(given) && !planted!(GiftNotAwaited)) {
            self.courtesy_span()
        } else {
            Span::ZERO
        }
    }

    fn courtesy_span(&self) -> Span {
        self.cx.settings.timing.heartbeat.times(COURTESY_HEARTBEATS)
    }

    /// When to recheck a lease that needs a receipt or an attestation. This is done periodically, because the
    /// announcement of the release may have been lost with its sender.
    fn unconfirmed_until(
        &self,
        now: Now,
        ticket: &TicketName,
        local: &Local,
        lease: Span,
        over: Boot,
    ) -> Option<Boot> {
        let failed = match local.readiness {
            Readiness::Failed(at) => Some(at.boot),
            _ => None,
        };
        let again = local.looked.max(failed).map_or(over, |at| at.plus(lease).max(over));
        (self.proposer.round_for(ticket).is_none() && now.boot < again).then_some(again)
    }

    fn guarded_until(&self, now: Now, ticket: &TicketName, guard: Guard, rank: u8) -> Option<Boot> {
        let step = self.cx.settings.step();
        if self.is_behind(ticket, rank) {
            return Some(now.boot.plus(guard.remaining(now)).plus(step));
        }
        let lead = self.lead(ticket);
        // The rank's steps count from the guard's end, also when that is past.
        let end = Now { boot: guard.boot, raw: guard.raw };
        let remaining = Guard::after(end, step.times(u64::from(rank))).remaining(now);
        (remaining > lead).then(|| now.boot.plus(remaining.minus(lead)))
    }

    /// Whether a better candidate is parked here while this site has no round yet. A round would only take
    /// votes that the other candidate needs.
    fn is_behind(&self, ticket: &TicketName, rank: u8) -> bool {
        self.proposer.round_for(ticket).is_none() && self.acceptor.has_better(self.cx, ticket, rank)
    }

    /// Answers the pending `Willing` requests, once the `before-acquire` check has a result.
    fn answer_askers(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        if local.askers.is_empty() || self.cx.awaits_settings() {
            return;
        }
        let is_listed = self.cx.settings.tickets.contains_key(ticket);
        // Until the ticket is free for this site, only the asker knows whether a command overrides
        // prerequisites.
        let (intent, ownership) = (self.cx.intent(ticket), self.cx.ownership(ticket));
        let is_awaited = ownership.held().is_none()
            && intent.is_some_and(|it| it.wanted.preferred() == Some(Some(self.cx.me())));
        let occasion =
            if is_awaited { self.occasion(ticket, local, intent, ownership.token()) } else { Occasion::Held };
        let hindrance = self.cx.hindrance(now, ticket, self.fence_up, occasion);
        let rests = local.resting.is_some() && !rest::may_end_early(self.cx, now, ticket);
        let after = self.related.consult(soonest);
        let depends = after == Started::No || self.cx.rules(now).check_leader(ticket, self.cx.me()).is_err();
        let refusal = (!is_listed).then_some(Refusal::NotConfigured).or(hindrance.map(|why| why.refusal()));
        let refusal =
            refusal.or(rests.then_some(Refusal::Resting)).or(depends.then_some(Refusal::Dependency));
        let failed = |at: Now| now.since_at_most(at) < CHECK_AGAIN;
        let answer = match (refusal, local.readiness) {
            (Some(refusal), _) => Some(refusal),
            (None, Readiness::Failed(at)) if failed(at) => Some(Refusal::CheckFailed),
            (None, _) => {
                // A new check would interrupt the acquisition that is under way.
                if !is_awaited || self.proposer.round_for(ticket).is_none() {
                    readiness::forget_old_pass(now, local);
                }
                let is_ready = readiness::is_ready(self.cx, now, ticket, local, &mut Soonest::default());
                if !is_ready || after == Started::Unknown {
                    return;
                }
                None
            }
        };
        for (to, nonce, id) in core::mem::take(&mut local.askers) {
            self.cx.reply(to, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal: answer });
        }
    }

    // The values that the site proposes, given a quorum of promises.

    /// Completes any desired state that may not be chosen yet, so that this site never acts on a value that
    /// is then lost. Returns whether the round must wait for that. A renewal does not wait.
    pub(crate) fn completes_wish(
        &mut self,
        now: Now,
        ticket: &TicketName,
        round: &Round,
        known: &Knowledge,
    ) -> bool {
        let goes_on = matches!(round.aim, Aim::Renew | Aim::Resume) && !planted!(WishOverlooked);
        let waits = matches!(round.aim, Aim::Acquire | Aim::Settle);
        if !(goes_on || waits) || planted!(ActsOnUnchosenWish) {
            return false;
        }
        let is_open = |(wish, key): &(&Found, Key)| {
            !wish.chosen && (known.wish.is_none() || !matches!(key, Key::Intent(_)))
        };
        let open = known.wishes(ticket, self.cx.me()).into_iter().find(is_open);
        if let Some((wish, key)) = &open {
            wish.accepted.iter().for_each(|accepted| self.proposer.saw(key, accepted.ballot));
            self.begin_round(now, key, 0, Aim::Complete);
        }
        open.is_some() && waits
    }

    /// The ownership to propose; `None` if there is nothing to propose.
    pub(crate) fn claim(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        round: &Round,
        known: &Knowledge,
    ) -> Option<Ownership> {
        let found = known.ownership.accepted.as_ref().and_then(|a| a.value.ownership()).cloned();
        let found = found.unwrap_or(Ownership::NEVER);
        let wish = known.intent.accepted.as_ref().and_then(|a| a.value.intent()).cloned();
        let wish = wish.unwrap_or_else(Intent::initial);
        let mode = known.standby.accepted.as_ref().and_then(|a| a.value.standby()).map(|s: &Standby| s.mode);
        let mode = mode.filter(|_| !planted!(StandbyIgnored));
        match round.aim {
            // Choose it again, so that this site learns of it and waits.
            _ if found.held().is_some_and(|t| lost_hosts::is_predecessors_lease(self.cx, ticket, t)) => {
                Some(found)
            }
            Aim::Acquire if self.catches_up(now, &known.configuration) => None,
            Aim::Acquire if mode.unwrap_or(StandbyMode::Online) == StandbyMode::Online => {
                let said = known.attributes.accepted.as_ref().and_then(|a| a.value.attributes());
                let last = local
                    .last_tenure(found.token())
                    .filter(|_| !planted!(GrantUsedUp))
                    .unwrap_or(found.token());
                let (occasion, today) =
                    (self.occasion(ticket, local, Some(&wish), last), self.cx.rules(now).today);
                if self
                    .cx
                    .settings
                    .conditions(ticket)
                    .unmet(occasion, said.map(|said| &**said), today)
                    .is_some()
                {
                    // This site may not know these attributes yet. It must learn them, or it would keep
                    // trying.
                    self.begin_round(now, &Key::Attributes(ticket.clone(), self.cx.me()), 0, Aim::Complete);
                    return None;
                }
                local.preceding = (!self.cx.settings.prerequisites(ticket).is_empty()).then_some(last);
                self.acquisition(now, ticket, local, round.ballot, &found, &wish)
            }
            Aim::Renew | Aim::Resume => self.continuation(ticket, local, &found),
            Aim::Release(token) => self.release(ticket, local, &found, token, &wish),
            Aim::Settle => Some(self.settlement(ticket, local, found, &wish)),
            _ => None,
        }
    }

    /// Whether the quorum knows a newer configuration, which may keep this site from the ticket. A round then fetches its text.
    fn catches_up(&mut self, now: Now, configuration: &Found) -> bool {
        let Some(newest) = &configuration.accepted else { return false };
        let is_behind = newest.value.revision().is_some_and(|revision| self.cx.is_older_than(revision));
        if is_behind && !self.cx.awaits_settings() {
            self.proposer.saw(&Revision::CURRENT, newest.ballot);
            self.begin_round(now, &Revision::CURRENT, 0, Aim::Complete);
        }
        is_behind
    }

    fn acquisition(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        ballot: Ballot,
        found: &Ownership,
        intent: &Intent,
    ) -> Option<Ownership> {
        if intent.paused || intent.wanted == Wanted::Revoked || !self.fence_up || !self.cx.takes_tickets() {
            return None;
        }
        let me = self.cx.me();
        if found.held().is_some_and(|t| self.waits_for_confirmation(t, intent)) {
            return Some(found.clone()); // committed again, so that this site knows it too and waits
        }
        if matches!(found, Ownership::Free { last_token, .. } if intent.vacate == Some(*last_token))
            && intent.wanted.preferred() != Some(Some(me))
        {
            local.failback_at = Some(now.boot.plus(FORGIVEN_AFTER)); // whom it was given up for has not taken it
        }
        let Some(takeovers) = self.takeovers_after(ticket, local, found, intent.version) else {
            local.hearsay = found.held().filter(|t| t.site == me).map(|t| t.token).or(local.hearsay);
            return None;
        };
        let settings = self.cx.settings.tickets.get(ticket)?;
        let is_barred = found.held().map_or_else(|| found != self.cx.ownership(ticket), |t| t.site != me);
        if is_barred && self.cx.settings.takeover_delay(ticket, takeovers).is_some() {
            return Some(found.clone()); // committed again, so that this site knows it too and waits
        }
        if local.receipt >= Some(ballot.token()) && !planted!(ReceiptsIgnored) {
            return None; // the fence daemon would refuse this token
        }
        if intent.attests(ballot.token()) {
            // The ticket was manual, and this site has missed the attested claim.
            self.proposer.saw(&Key::Ownership(ticket.clone()), Ballot::of(intent.attested?));
            return None;
        }
        let (acquire_after, takeover, has_deadline) = self.next_terms(ticket, None, false)?;
        let again = planted!(TokenUsedAgain);
        let token = if again { found.token().max(Ballot::ZERO.token()) } else { ballot.token() };
        let expire = settings.expire;
        let proof = match found {
            Ownership::Free { proof, .. } => *proof,
            Ownership::Held(tenancy) if tenancy.site == me => FreeReason::Receipt,
            Ownership::Held(tenancy) if intent.attests(tenancy.token) => FreeReason::Attested,
            Ownership::Held(_) => FreeReason::Waited,
        };
        // A proposal of this site that never became a lease has the same predecessor as this one.
        if found.held().is_none_or(|tenancy| local.never_armed != Some(tenancy.token)) {
            self.cx.note(Note::Follows(ticket.clone(), found.token(), proof));
        }
        Some(Ownership::Held(Tenancy {
            site: me,
            incarnation: self.cx.life.incarnation,
            token,
            expire,
            acquire_after,
            takeover,
            has_deadline,
            takeovers,
        }))
    }

    /// Whether `tenancy` of another site may not be taken over before a receipt or an attestation.
    fn waits_for_confirmation(&self, tenancy: &Tenancy, intent: &Intent) -> bool {
        tenancy.site != self.cx.me()
            && tenancy.needs_confirmation(Some(intent))
            && !planted!(ConfirmedNotAwaited)
    }

    /// The count of takeovers under intent `version` if this site takes over from `found`; `None` if it must not.
    fn takeovers_after(
        &self,
        ticket: &TicketName,
        local: &Local,
        found: &Ownership,
        version: u64,
    ) -> Option<Takeovers> {
        let (me, before) = (self.cx.me(), found.takeovers());
        let takeovers = match found.held() {
            Some(tenancy) if tenancy.site != me => before.another(version),
            Some(tenancy) if local.never_armed != Some(tenancy.token) => {
                let has_receipt = local.receipt >= Some(tenancy.token) || planted!(TakesOwnUnfenced);
                has_receipt.then(|| flapping::after(self.cx, ticket, before, version, !local.lapsed))?
            }
            _ => before.under(version),
        };
        // A follower changes sites only with its leader, whose own count ends any loop.
        let has_followed =
            self.cx.settings.dependencies.leader(ticket).is_some() && !Ballot::of(found.token()).is_of(me);
        Some(if has_followed { Takeovers::NONE.under(version) } else { takeovers })
    }

    /// The delay that `takeover-limit` imposes on this site, by its own registers.
    fn flap_delay(&self, ticket: &TicketName, local: &Local) -> Option<Span> {
        let version = self.cx.intent(ticket).map_or(0, |intent| intent.version);
        self.cx
            .settings
            .takeover_delay(ticket, self.takeovers_after(ticket, local, self.cx.ownership(ticket), version)?)
    }

    /// This site's lease with the current terms, for a renewal or resumption.
    fn continuation(&self, ticket: &TicketName, local: &Local, found: &Ownership) -> Option<Ownership> {
        let (token, forgiven) = match &local.state {
            State::Resuming { token, .. } => (*token, false),
            _ if local.failed_drill == Some(found.token()) && local.state.tenure().is_none() => {
                let tenancy = found.held().filter(|tenancy| tenancy.site == self.cx.me())?;
                return Some(Ownership::Held(Tenancy { takeover: Takeover::Confirmed, ..tenancy.clone() }));
            }
            state => {
                let tenure = state.tenure()?;
                (tenure.terms.token, tenure.forgiven_at() <= self.heartbeats.last_beat().boot)
            }
        };
        let tenancy = found.held().filter(|t| t.site == self.cx.me() && t.token == token)?;
        let settings = self.cx.settings.tickets.get(ticket);
        let takeovers =
            if forgiven { Takeovers::NONE.under(tenancy.takeovers.under) } else { tenancy.takeovers };
        let expire = settings.map(|terms| terms.expire).filter(|expire| match &local.state {
            State::Held(tenure) => deadlines::may_propose(self.cx, ticket, tenure, *expire),
            _ => false,
        });
        let (acquire_after, takeover, has_deadline) = self
            .next_terms(ticket, Some(tenancy), local.state.tenure().is_some_and(|tenure| tenure.is_alone))
            .unwrap_or((tenancy.acquire_after, tenancy.takeover, tenancy.has_deadline));
        Some(Ownership::Held(Tenancy {
            incarnation: self.cx.life.incarnation,
            expire: expire.unwrap_or(tenancy.expire),
            acquire_after,
            takeover,
            has_deadline,
            takeovers,
            ..tenancy.clone()
        }))
    }

    /// The `acquire_after`, `takeover` and `has_deadline` for a new lease, or for the continuation of a
    /// `running` one.
    fn next_terms(
        &self,
        ticket: &TicketName,
        running: Option<&Tenancy>,
        is_alone: bool,
    ) -> Option<(Span, Takeover, bool)> {
        let (acquire_after, takeover) = self.cx.settings.takeover_terms(ticket, running)?;
        let has_deadline = alone::needs_deadline(self.cx, ticket, is_alone);
        Some((acquire_after, if has_deadline { takeover } else { Takeover::Confirmed }, has_deadline))
    }

    fn release(
        &self,
        ticket: &TicketName,
        local: &Local,
        found: &Ownership,
        token: Token,
        intent: &Intent,
    ) -> Option<Ownership> {
        let Some(tenancy) = found.held().filter(|t| t.site == self.cx.me() && t.token == token) else {
            return Some(found.clone()); // others have moved on: committed again, so that this site learns of it
        };
        let State::Stopped { lost, .. } = local.state else { return None };
        if !self.trusts_receipt(ticket, local) {
            return None;
        }
        let takeovers = tenancy.takeovers;
        let version = intent.version.max(self.cx.intent(ticket).map_or(0, |i| i.version));
        Some(Ownership::Free {
            last_token: token,
            proof: FreeReason::Receipt,
            takeovers: flapping::after(self.cx, ticket, takeovers, version, lost && !local.lapsed),
        })
    }

    // The beginning of a lease, and the start and stop of its resources.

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
                (local.eligible, local.delay, local.lapsed) = (None, Delay::None, false);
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
        let is_left = is_new && self.related.leader == Some(Presence::Stopping);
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
    fn start_or_wait(&mut self, ticket: &TicketName, tenure: &mut Tenure) {
        if self.cx.settings.dependencies.needs(ticket).is_empty() || planted!(StartedUnasked) {
            self.start(ticket, tenure);
        } else {
            tenure.progress = Progress::Waiting;
        }
    }

    fn start(&mut self, ticket: &TicketName, tenure: &mut Tenure) {
        tenure.progress = Progress::Starting;
        let deadline = self.cx.cohorts.countdown(tenure).deadline();
        self.cx.order(Order::Start(ticket.clone(), tenure.terms.token), Some(deadline));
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
        if well {
            (tenure.progress, tenure.restart_at) = (Progress::Running, Boot(0));
            self.cx.drive_soon(now, ticket);
        } else {
            self.on_unhealthy(now, ticket, local, token, true);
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

    fn fence_leaving(&mut self, ticket: &TicketName, mut tenure: Box<Tenure>, why: GiveUp) -> State {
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
        willing: bool,
    ) {
        let State::Held(tenure) = &mut local.state else { return };
        match &mut tenure.progress {
            Progress::Asking { id, open, .. } if *id == request => drop(open.remove(&from)),
            Progress::Unfit(id) if *id == request => {}
            _ => return,
        }
        // The ticket may have been paused since the question was sent.
        if willing && conditions::could_take(self.cx, now, ticket, from) {
            tenure.progress = Progress::GivingUp;
        }
        self.cx.drive_soon(now, ticket);
    }

    // Held: when the site gives the ticket up or proposes its lease again, and how it handles unhealthy
    // resources.

    fn step_held(
        &mut self,
        now: Now,
        ticket: &TicketName,
        mut tenure: Box<Tenure>,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> State {
        let deadline = self.cx.cohorts.countdown(&tenure).deadline();
        if self.related.leader == Some(Presence::Lost) || (deadline.has_passed(now) && !planted!(ForeverHeld))
        {
            local.lapsed = self.lapses(&tenure) || local.drill.is_some();
            return self.lose(ticket, tenure, FenceReason::Lost);
        }
        if self.cx.intent(ticket).is_some_and(|intent| intent.attests(tenure.terms.token)) {
            return self.lose(ticket, tenure, FenceReason::Attested);
        }
        alone::step(self.cx, now, ticket, &mut tenure, soonest);
        if tenure.cohort.is_none() {
            soonest.deadline(deadline);
        }
        if let Some(at) = conditions::ages_at(self.cx, now, ticket, self.cx.me(), Occasion::Held) {
            soonest.boot(at);
        }
        if let Some((why, wish)) = self.reason_to_leave(now, ticket, &tenure)
            && self.is_wish_certain(now, wish.as_ref(), &mut tenure, soonest)
        {
            return self.leave(ticket, tenure, why);
        }
        if matches!(self.related.leader, Some(Presence::Absent | Presence::Stopping))
            && !planted!(FollowerStays)
        {
            return self.leave(ticket, tenure, GiveUp::Follows);
        }
        if let Progress::Unfit(id) = tenure.progress {
            self.step_unfit(now, ticket, id, &mut tenure, local, soonest);
        }
        if tenure.progress == Progress::Waiting
            && self.related.has_leader_started()
            && self.related.consult(soonest) == Started::Yes
        {
            self.start(ticket, &mut tenure);
        }
        self.step_health(now, ticket, &mut tenure, soonest);
        if let Progress::GivingUp = tenure.progress {
            rest::begin(self.cx, now, ticket, local);
            return self.leave(ticket, tenure, GiveUp::Unhealthy);
        }
        // A move to the holder acquires nothing, so it needs no `before-acquire` check.
        for (to, nonce, id) in core::mem::take(&mut local.askers) {
            self.cx.reply(to, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal: None });
        }
        let aim = if local.drill.is_some() {
            None
        } else if local.waiters.is_empty() {
            self.reason_to_renew(now, ticket, &mut tenure, local, soonest)
        } else {
            Some(Aim::Settle)
        };
        if let Some(aim) = aim {
            self.begin_or_wait(now, ticket, 0, aim, soonest);
        }
        State::Held(tenure)
    }

    /// Why the holder should give the ticket up, and the register whose value must be chosen first.
    fn reason_to_leave(
        &self,
        now: Now,
        ticket: &TicketName,
        tenure: &Tenure,
    ) -> Option<(GiveUp, Option<Key>)> {
        let (me, state) = (self.cx.me(), self.cx.own_state(ticket, self.fence_up));
        let why = self.cx.rules(now).reason_to_leave(ticket, me, tenure.terms.token, state)?;
        let is_ordered = !self.cx.departs() && self.cx.settings.status(me) != MemberStatus::Leaving;
        let key = match why {
            GiveUp::Revoked | GiveUp::Vacate => Some(Key::Intent(ticket.clone())),
            GiveUp::Unconfigured | GiveUp::Unmet if self.cx.lacks_settings() => return None,
            GiveUp::Standby if self.cx.reviews.is_reset_due => return Some((GiveUp::Reset, None)),
            GiveUp::Standby => is_ordered.then_some(Key::Standby(me)),
            GiveUp::Unmet => self.cx.attributes(ticket, me).map(|_| Key::Attributes(ticket.clone(), me)),
            _ => None,
        };
        Some((why, key))
    }

    /// Whether the desired state in this register is chosen, and so cannot be lost. If its proposer has died
    /// half way, the holder completes it.
    fn is_wish_certain(
        &mut self,
        now: Now,
        wish: Option<&Key>,
        tenure: &mut Tenure,
        soonest: &mut Soonest,
    ) -> bool {
        if planted!(ActsOnUnchosenWish) {
            return true;
        }
        let Some(key) = wish.filter(|key| !self.cx.is_chosen(key)) else { return true };
        let since = *tenure.uncertain.get_or_insert(now.boot);
        let patience = self.cx.settings.timing.retry().times(2);
        let at = since.plus(patience).max(self.proposer.contended_until(self.cx, key));
        if now.boot >= at {
            tenure.uncertain = None;
            self.begin_round(now, key, 0, Aim::Complete);
        } else {
            soonest.boot(at);
        }
        false
    }

    /// Whether the holder should propose its lease again: for other terms, wider support, or to reset the
    /// count of takeovers. Also starts a failback when one is due.
    fn reason_to_renew(
        &mut self,
        now: Now,
        ticket: &TicketName,
        tenure: &mut Tenure,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> Option<Aim> {
        if self.heartbeats.is_barred() || self.proposer.round_for(ticket).is_some() {
            return None;
        }
        let expire = self.cx.settings.tickets.get(ticket)?.expire;
        if expire < tenure.expire {
            deadlines::leave_cohort(self.cx, ticket, tenure);
            tenure.count_with(expire, now);
        }
        let terms = &tenure.terms;
        if self.next_terms(ticket, Some(terms), tenure.is_alone)?
            != (terms.acquire_after, terms.takeover, terms.has_deadline)
        {
            return Some(Aim::Renew);
        }
        // Going back to a longer E takes a new ballot too: some acceptors may have voted for the shorter one.
        if expire != terms.expire || expire != tenure.expire {
            if deadlines::may_propose(self.cx, ticket, tenure, expire) {
                return Some(Aim::Renew);
            }
            let covered = tenure.outstanding.as_ref().map_or(now.boot, |latest| latest.boot.minus(expire));
            soonest.boot(covered.max(now.boot.plus(self.cx.settings.timing.heartbeat)));
        }
        if tenure.is_interrupted() {
            return Some(Aim::Renew);
        }
        let forgiven = tenure.forgiven_at();
        if terms.takeovers.count > 0 && now.boot >= forgiven {
            return Some(Aim::Renew);
        }
        if terms.takeovers.count > 0 {
            soonest.boot(forgiven);
        }
        if self.should_widen(now, ticket, tenure, soonest) {
            return Some(Aim::Renew);
        }
        self.ask_failback(now, ticket, tenure, local, soonest);
        None
    }

    /// Whether to propose the lease again because a responsive member does not support it. Otherwise healed
    /// partitions would shrink its support for good.
    fn should_widen(
        &self,
        now: Now,
        ticket: &TicketName,
        tenure: &mut Tenure,
        soonest: &mut Soonest,
    ) -> bool {
        let pause = self.cx.support_within();
        let ballot = tenure.ballot;
        let lacks = deadlines::lacks_support(self.cx, now, |_, mirror| mirror.lists(ticket, ballot));
        // Heartbeats detect only that a cohort begins to lack support, not that the missing member has
        // changed.
        let is_watched =
            tenure.cohort.and_then(|id| self.cx.cohorts.get(id)).is_some_and(|cohort| !cohort.lacks_support);
        if lacks || !is_watched {
            soonest.boot(now.boot.plus(pause)); // heartbeats watch over a cohort that lacks nobody
        }
        tenure.should_widen(now, lacks, pause)
    }

    /// Periodically asks the preferred site whether it would take the ticket back.
    fn ask_failback(
        &mut self,
        now: Now,
        ticket: &TicketName,
        tenure: &mut Tenure,
        local: &mut Local,
        soonest: &mut Soonest,
    ) {
        let wanted = self.cx.intent(ticket).and_then(|intent| intent.wanted.preferred());
        let Some(Some(site)) = wanted else { return };
        let failback = self.cx.settings.tickets.get(ticket).is_some_and(|t| t.failback);
        let idle =
            site == self.cx.me() || tenure.progress != Progress::Running || self.related.leader.is_some();
        if !failback || idle || !conditions::could_take(self.cx, now, ticket, site) {
            return;
        }
        if tenure.is_failback_due(now) && takers::may_hand_over(self.cx, now, ticket, site, self.fence_up) {
            tenure.failback = Some(takers::ask(self.cx, now, ticket, local, site));
        }
        soonest.boot(tenure.failback_at());
    }

    /// Handles unhealthy resources: waits for the other sites' answers, and restarts the resources here if
    /// none is willing.
    fn step_health(&mut self, now: Now, ticket: &TicketName, tenure: &mut Tenure, soonest: &mut Soonest) {
        let token = tenure.terms.token;
        if let Progress::Asking { open, until, .. } = &tenure.progress {
            if !open.is_empty() && now.boot < *until {
                return soonest.boot(*until);
            }
            let is_paused = self.cx.intent(ticket).is_some_and(|intent| intent.paused);
            if crate::attributes::is_unmanaged(
                is_paused,
                token,
                self.cx.attributes(ticket, self.cx.me()).map(|it| &**it),
            ) {
                return;
            }
            if now.boot < tenure.restart_at {
                return soonest.boot(tenure.restart_at);
            }
            tenure.restart_at = now.boot.plus(START_AGAIN);
            self.cx.note(Note::RestartsHere(ticket.clone(), token));
            tenure.progress = Progress::Draining;
        }
        let may_stop = self.related.followers_stopped || planted!(RestartedUnderFollowers);
        if tenure.progress == Progress::Draining && may_stop {
            self.cx.order(Order::Stop(ticket.clone(), token), None);
            tenure.progress = Progress::Restarting;
        }
    }

    /// Restarts the resources once the check passes. Each retry of a failed check also asks the other sites
    /// again.
    fn step_unfit(
        &mut self,
        now: Now,
        ticket: &TicketName,
        id: RequestId,
        tenure: &mut Tenure,
        local: &mut Local,
        soonest: &mut Soonest,
    ) {
        let had_failed = matches!(local.readiness, Readiness::Failed(_));
        if readiness::is_ready(self.cx, now, ticket, local, soonest) {
            self.start_or_wait(ticket, tenure);
        } else if had_failed && matches!(local.readiness, Readiness::Checking(_)) {
            for site in self.successors(now, ticket) {
                self.cx.send(site, Body::Willing { ticket: ticket.clone(), id });
            }
        }
    }

    /// The other sites that might take the ticket from this one.
    fn successors(&self, now: Now, ticket: &TicketName) -> BTreeSet<MemberId> {
        let may_move = self.cx.settings.dependencies.leader(ticket).is_none();
        let could = |site: &MemberId| {
            may_move && *site != self.cx.me() && conditions::could_take(self.cx, now, ticket, *site)
        };
        self.cx.settings.sites().filter(could).collect()
    }

    /// Handles a failed start or health check by asking the other sites whether they would take the ticket.
    pub(crate) fn on_unhealthy(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        at_start: bool,
    ) {
        let id = self.cx.request_id();
        let may_leave = at_start || !flapping::is_at_limit(self.cx, ticket);
        let others = if may_leave { self.successors(now, ticket) } else { BTreeSet::new() };
        let wait = self.cx.settings.timing.retry().times(2).plus(self.cx.check_within(ticket));
        let State::Held(tenure) = &mut local.state else { return };
        let expected = if at_start { Progress::Starting } else { Progress::Running };
        if tenure.terms.token != token || tenure.progress != expected {
            return;
        }
        tenure.progress = Progress::Asking { id, open: others.clone(), until: now.boot.plus(wait) };
        let note = if at_start { Note::StartFailed } else { Note::Unhealthy };
        self.cx.note(note(ticket.clone(), token));
        for site in others {
            self.cx.send(site, Body::Willing { ticket: ticket.clone(), id });
        }
        self.cx.drive_soon(now, ticket);
    }

    // The fence daemon's reports and receipts.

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
                let (token, deadline) = (tenure.terms.token, tenure.countdown.ordered());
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

    pub(crate) fn on_arm_refused(&mut self, now: Now, ticket: &TicketName, local: &mut Local, token: Token) {
        let State::Arming(tenure) = &local.state else { return };
        if tenure.terms.token == token {
            // Nothing has started under a new token, so this is no failover that counts towards `takeover-limit`.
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
    fn take_up_report(&mut self, now: Now, ticket: &TicketName, local: &mut Local) -> Option<State> {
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

    // Ownership rounds that confirm commands. Once a round that began after an intent was chosen has chosen a
    // value, no older proposal can be chosen (docs/dev/protocol.md, "Confirming a command").

    /// Runs any confirming round that is due while this site has no lease. Returns whether that takes
    /// precedence over acquiring.
    fn step_settle(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> bool {
        self.dismiss_waiters(now, local);
        if self.outbid_receipt(now, ticket, local, soonest) {
            return true;
        }
        let is_unused = local.never_armed.is_some() && local.never_armed == self.own_tenure(ticket);
        let unfinished =
            (is_unused || self.is_unfinished(ticket)) && self.would_hold(now, ticket, local).is_none();
        let unsettled = unfinished || self.is_abandoned(ticket);
        if !unsettled {
            local.unsettled = None;
        }
        if local.waiters.is_empty() && !unsettled {
            if self.proposer.round_for(ticket).is_some_and(|round| round.aim == Aim::Settle) {
                self.end_own_round(ticket);
            }
            return false;
        }
        if let Some((holder, _, guard)) = self.acceptor.guard_of(ticket)
            && holder != self.cx.me()
            && !guard.is_over(now)
            && !self.is_attested(ticket)
        {
            // The holder is asked too, and runs the round now. This site does so only if the holder has gone.
            soonest.guard(guard, now);
            return false;
        }
        let timing = self.cx.settings.timing;
        let rank = self.cx.settings.rank(ticket, None, self.cx.me());
        // A round that nobody has requested waits a while, since the original proposer may still finish and
        // announce its value.
        let grace = timing.heartbeat.times(3);
        let asked = local.waiters.iter().map(|w| w.since.boot).min();
        let since = asked.unwrap_or_else(|| local.unsettled.get_or_insert(now).boot.plus(grace));
        let at = since.plus(self.cx.settings.step().times(u64::from(rank)));
        if now.boot < at {
            soonest.boot(at);
            return false;
        }
        if self.is_behind(ticket, rank) {
            // Two rounds at once would split the votes. After the better candidate's round there is a holder
            // to ask.
            soonest.boot(now.boot.plus(self.cx.settings.step()));
            return false;
        }
        if self.proposer.round_for(ticket).is_some_and(|r| r.aim == Aim::Acquire && !r.is_accepting()) {
            self.end_own_round(ticket);
        }
        self.begin_or_wait(now, ticket, rank, Aim::Settle, soonest);
        true
    }

    /// A fence daemon keeps its receipts when the formation is set up again, and refuses smaller tokens. One round above the receipt
    /// makes every later token larger, at whichever site. True while that round is due.
    fn outbid_receipt(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &Local,
        soonest: &mut Soonest,
    ) -> bool {
        let Some(receipt) = local.receipt.map(Ballot::of) else { return false };
        let key = Key::Ownership(ticket.clone());
        let accepted = self.cx.memory.accepted(&key);
        if accepted.is_some_and(|accepted| accepted.ballot >= receipt) || planted!(ReceiptsIgnored) {
            return false;
        }
        if !receipt.is_within_reach() {
            return false; // acceptors would not follow
        }
        self.proposer.saw(&key, receipt);
        let is_free = self.cx.ownership(ticket).held().is_none();
        if is_free {
            self.begin_or_wait(now, ticket, 0, Aim::Settle, soonest);
        }
        is_free
    }

    /// Drops the waiters that have restarted, or have not repeated their request in the time that it takes to
    /// ask every site.
    fn dismiss_waiters(&self, now: Now, local: &mut Local) {
        let patience = self.cx.asks_again().times(2 * self.cx.settings.sites().count() as u64);
        local.waiters.retain(|waiter| {
            let asks = now.since_at_most(waiter.heard) < patience || planted!(WaitersForEver);
            asks && self.cx.peers.is_current(waiter.to, waiter.nonce)
        });
    }

    /// Whether a revoked ticket is still held and needs a round: its holder has gone, or is this site, or may
    /// not know of its lease until that is chosen.
    fn is_abandoned(&self, ticket: &TicketName) -> bool {
        let revoked = self.cx.intent(ticket).is_some_and(|intent| intent.wanted == Wanted::Revoked);
        let unsure = !self.cx.is_chosen(&Key::Ownership(ticket.clone()));
        let held = self.cx.ownership(ticket).held();
        revoked && held.is_some_and(|t| unsure || self.may_write_off(ticket, t))
    }

    /// Whether this site has proposed a release that may never have been chosen, as an earlier process can.
    fn is_unfinished(&self, ticket: &TicketName) -> bool {
        let key = Key::Ownership(ticket.clone());
        let own = self.cx.memory.accepted(&key).is_some_and(|a| a.ballot.is_of(self.cx.me()));
        own && self.cx.ownership(ticket).held().is_none() && !self.cx.is_chosen(&key)
    }

    fn is_attested(&self, ticket: &TicketName) -> bool {
        let token = self.cx.ownership(ticket).token();
        self.cx.intent(ticket).is_some_and(|intent| intent.attests(token))
    }

    /// Whether a revoked ticket whose holder has gone may be freed without a receipt.
    fn may_write_off(&self, ticket: &TicketName, tenancy: &Tenancy) -> bool {
        tenancy.site == self.cx.me()
            || tenancy.takeover == Takeover::Timed
            || self.cx.intent(ticket).is_some_and(|intent| intent.attests(tenancy.token))
    }

    /// The value of a confirming round: normally the one found. It frees a revoked ticket whose holder has
    /// gone, and a lease that this site has proposed and no longer wants.
    fn settlement(&self, ticket: &TicketName, local: &Local, found: Ownership, intent: &Intent) -> Ownership {
        let Some(tenancy) = found.held() else { return found };
        let free = |proof| Ownership::Free {
            last_token: tenancy.token,
            proof,
            takeovers: tenancy.takeovers.under(intent.version),
        };
        let is_revoked = intent.wanted == Wanted::Revoked;
        let is_unused = tenancy.site == self.cx.me() && local.never_armed == Some(tenancy.token);
        if is_unused && (is_revoked || local.unsettled.is_some()) {
            return free(FreeReason::Never);
        }
        if !is_revoked {
            return found;
        }
        if tenancy.site == self.cx.me() {
            if planted!(WritesOffOwn) {
                return free(FreeReason::Waited);
            }
            // A leader is freed by its release alone, which waits for its followers.
            let leads = !self.cx.settings.dependencies.followers(ticket).is_empty();
            let receipt =
                local.receipt >= Some(tenancy.token) && !leads && self.trusts_receipt(ticket, local);
            return if receipt { free(FreeReason::Receipt) } else { found };
        }
        if intent.attests(tenancy.token) {
            free(FreeReason::Attested)
        } else if tenancy.takeover == Takeover::Timed {
            free(FreeReason::Waited)
        } else {
            found
        }
    }

    /// Answers the waiters that asked before the round with ballot `began`, which has chosen `ownership`.
    fn answer_waiters(
        &mut self,
        ticket: &TicketName,
        local: &mut Local,
        ownership: &Ownership,
        began: Ballot,
    ) {
        let in_time = |waiter: &Waiter| waiter.after < began || planted!(EarlierRoundConfirms);
        let (answered, waiting): (Vec<Waiter>, _) =
            core::mem::take(&mut local.waiters).into_iter().partition(in_time);
        local.waiters = waiting;
        if !answered.is_empty() && !planted!(ClaimKeptBack) {
            // The member that asked may not know of a claim, and no majority ends one.
            let claimants: Vec<_> = self.cx.claimants(ticket).map(|(site, _)| site).collect();
            claimants.into_iter().for_each(|site| self.cx.announce(&Key::Claim(ticket.clone(), site)));
        }
        for waiter in answered {
            let intent = self.cx.shared_intent(ticket);
            let (ticket, ownership) = (ticket.clone(), ownership.clone());
            let body = Body::Settled { ticket, id: waiter.id, ownership, intent };
            self.cx.reply(waiter.to, waiter.nonce, body);
        }
    }
}
