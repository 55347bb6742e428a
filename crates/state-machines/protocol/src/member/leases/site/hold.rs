//! When a holder gives its ticket up or proposes its lease again, and how it handles unhealthy resources.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use sitegate_mutant::planted;
use sitegate_types::Now;

use super::Site;
use crate::attributes::{Occasion, is_unmanaged};
use crate::ids::{MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::conditions;
use crate::member::consensus::round::Aim;
use crate::member::leases::alone;
use crate::member::leases::awaited::Presence;
use crate::member::leases::deadlines;
use crate::member::leases::flapping::{self, Retreat};
use crate::member::leases::group;
use crate::member::leases::readiness::{self};
use crate::member::leases::related::Started;
use crate::member::leases::rest;
use crate::member::leases::takers;
use crate::member::leases::tenure::{Failure, Progress, START_AGAIN, Tenure};
use crate::member::leases::ticket::{Local, Readiness, State};
use crate::member::leases::way_back;
use crate::membership::MemberStatus;
use crate::message::{Body, RequestId};
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, Order};
use crate::timer::Soonest;

impl Site<'_> {
    pub(super) fn step_held(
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
        alone::step(self.cx, now, ticket, &mut tenure, soonest);
        if tenure.cohort.is_none() {
            soonest.deadline(deadline);
        }
        if let Some(at) = conditions::ages_at(self.cx, now, ticket, self.cx.me(), Occasion::Held) {
            soonest.boot(at);
        }
        if let Some((why, desired)) = self.reason_to_leave(now, ticket, &tenure)
            && self.is_desired_certain(now, desired.as_ref(), &mut tenure, soonest)
        {
            let is_group_moved = why == GiveUp::Vacate && !self.related.followers_stopped;
            tenure.target = is_group_moved.then(|| self.able_target(now, ticket)).flatten();
            return self.leave(ticket, tenure, why);
        }
        match self.related.leader.filter(|_| !planted!(FollowerStays)) {
            Some(Presence::Restarting) if self.needs_its_lease(now, ticket, &tenure) => {
                let is_down = tenure.has_stopped || tenure.progress == Progress::Restarting;
                if !is_down {
                    tenure.progress = Progress::Draining;
                }
            }
            Some(Presence::Absent | Presence::Stopping | Presence::Restarting) => {
                return self.leave(ticket, tenure, GiveUp::Follows);
            }
            _ => {}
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
        tenure.was_unmanaged |= self.is_unmanaged(ticket, tenure.terms.token);
        self.step_health(now, ticket, &mut tenure, soonest);
        if let Progress::GivingUp = tenure.progress {
            if let Some(site) = way_back::target(self.cx, now, ticket, &tenure) {
                self.begin_round(
                    now,
                    &Key::Intent(ticket.clone()),
                    0,
                    Aim::MoveBack(site, tenure.terms.token),
                );
                soonest.boot(now.boot.plus(self.cx.settings.timing.retry()));
                return State::Held(tenure);
            }
            // The move back may not be chosen yet.
            if self.cx.intent(ticket).is_some_and(|it| it.vacate >= Some(tenure.terms.token)) {
                return State::Held(tenure);
            }
            if tenure.has_failed_start {
                let version = rest::intent_version(self.cx, ticket);
                local.retreat = Some(Box::new(Retreat::after(
                    local.retreat.as_deref(),
                    now,
                    tenure.terms.token,
                    version,
                )));
            }
            rest::begin(self.cx, now, ticket, local);
            return self.leave(ticket, tenure, GiveUp::Unhealthy);
        }
        self.step_group(now, ticket, &tenure, local, soonest);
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

    /// Whether a follower keeps its lease while its leader restarts, because it or one of its own followers might
    /// get no other.
    fn needs_its_lease(&self, now: Now, ticket: &TicketName, tenure: &Tenure) -> bool {
        let me = self.cx.me();
        let is_held = |name: &&TicketName| self.cx.ownership(name).held().is_some_and(|it| it.site == me);
        let is_kept_away = |name: &TicketName| {
            self.cx.intent(name).is_some_and(|it| it.paused)
                || self.cx.firm_hindrance(now, name, true, Occasion::Takeover).is_some()
        };
        let mut group = self.cx.settings.dependencies.with_followers(ticket).filter(is_held);
        (!tenure.terms.has_deadline || tenure.has_stopped || group.any(is_kept_away))
            && !planted!(FollowerLosesLease)
    }

    /// Why the holder should give the ticket up, and the register whose value must be chosen first.
    fn reason_to_leave(
        &self,
        now: Now,
        ticket: &TicketName,
        tenure: &Tenure,
    ) -> Option<(GiveUp, Option<Key>)> {
        let me = self.cx.me();
        let state = self.cx.own_state(ticket, self.fence_up);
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
    fn is_desired_certain(
        &mut self,
        now: Now,
        desired: Option<&Key>,
        tenure: &mut Tenure,
        soonest: &mut Soonest,
    ) -> bool {
        if planted!(ActsOnUnchosenDesiredState) {
            return true;
        }
        let Some(key) = desired.filter(|key| !self.cx.is_chosen(key)) else { return true };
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
        if self.heartbeats.is_suspended() || self.proposer.round_for(ticket).is_some() {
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
            soonest.boot(now.boot.plus(pause)); // heartbeats cover a cohort that has all its supporters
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
        if tenure.is_failback_due(now)
            && takers::may_hand_over(self.cx, now, ticket, site, self.fence_up, &[])
        {
            tenure.failback = Some(takers::ask(self.cx, now, ticket, local, site));
        }
        soonest.boot(tenure.failback_at());
    }

    fn is_unmanaged(&self, ticket: &TicketName, token: Token) -> bool {
        self.cx.intent(ticket).is_some_and(|it| {
            it.paused && is_unmanaged(true, token, self.cx.attributes(ticket, self.cx.me()).map(|it| &**it))
        })
    }

    /// Handles unhealthy resources: waits for the other sites' answers, and restarts the resources here if
    /// none is willing.
    fn step_health(&mut self, now: Now, ticket: &TicketName, tenure: &mut Tenure, soonest: &mut Soonest) {
        let token = tenure.terms.token;
        if let Progress::Asking { open, until, has_last_resort, .. } = &tenure.progress {
            if !open.is_empty() && now.boot < *until {
                return soonest.boot(*until);
            }
            if *has_last_resort && !self.successors(now, ticket).is_empty() {
                tenure.progress = Progress::GivingUp;
                return;
            }
            if self.is_unmanaged(ticket, token) {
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
    pub(super) fn successors(&self, now: Now, ticket: &TicketName) -> BTreeSet<MemberId> {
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
        failure: Failure,
    ) {
        let at_start = failure == Failure::Start;
        let id = self.cx.request_id();
        let may_leave = if at_start {
            !local.retreat.as_ref().is_some_and(|it| it.is_recent(now, rest::intent_version(self.cx, ticket)))
        } else {
            failure == Failure::Check
                && !flapping::is_at_limit(self.cx, ticket)
                && !local.state.tenure().is_some_and(|it| it.was_unmanaged)
        };
        let mut others = if may_leave { self.successors(now, ticket) } else { BTreeSet::new() };
        let wait = self.cx.settings.timing.retry().times(2).plus(self.cx.check_within(ticket));
        let head = self.cx.settings.dependencies.head(ticket);
        let moves_group = failure == Failure::Check
            && head != ticket
            && self.cx.rules(now).is_essential(ticket)
            && !group::sites(self.cx, now, head, self.fence_up, core::slice::from_ref(ticket)).is_empty();
        let group_moves_by = now.boot.plus(self.cx.asks_again()).plus(self.cx.check_within(head));
        let State::Held(tenure) = &mut local.state else { return };
        let expected = if at_start { Progress::Starting } else { Progress::Running };
        if tenure.terms.token != token || tenure.progress != expected {
            return;
        }
        tenure.is_overdue |= failure == Failure::Check;
        // A restart that seems to succeed would keep the group here.
        if moves_group {
            tenure.restart_at = tenure.restart_at.max(group_moves_by);
        }
        others.extend(way_back::target(self.cx, now, ticket, tenure));
        tenure.progress =
            Progress::Asking { id, open: others.clone(), until: now.boot.plus(wait), has_last_resort: false };
        let note = if at_start { Note::StartFailed } else { Note::Unhealthy };
        self.cx.note(note(ticket.clone(), token));
        for site in others {
            self.cx.send(site, Body::Willing { ticket: ticket.clone(), id });
        }
        self.cx.drive_soon(now, ticket);
    }
}
