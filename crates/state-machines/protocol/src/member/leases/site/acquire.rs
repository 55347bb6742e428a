//! When an idle site tries to acquire a ticket (docs/dev/protocol.md, "Who acquires").

use sitegate_mutant::planted;
use sitegate_types::{Boot, Guard, Now, Span};

use super::Site;
use crate::attributes::Occasion;
use crate::ids::{Ballot, MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::consensus::round::{Aim, Phase};
use crate::member::leases::readiness::{self, CHECK_AGAIN};
use crate::member::leases::related::Started;
use crate::member::leases::rest;
use crate::member::leases::takers;
use crate::member::leases::tenure::{Progress, Tenure};
use crate::member::leases::ticket::{Delay, Local, Readiness, State};
use crate::member::lost_hosts;
use crate::message::Body;
use crate::note::Suspension;
use crate::order::{FenceReason, Order};
use crate::ownership::{FreeReason, Ownership, Takeover, Tenancy};
use crate::refusal::TicketRefusal;
use crate::rules::SiteState;
use crate::timer::Soonest;
use crate::value::Intent;

/// The head start, in heartbeats, that the target of a grant or move gets before another site tries.
const COURTESY_HEARTBEATS: u64 = 5;

impl Site<'_> {
    pub(super) fn step_idle(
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
        local.counted_loss.take_if(|token| *token != self.cx.ownership(ticket).token());
        let inherited = self.cx.ownership(ticket).held().filter(|_| self.has_newest_data(ticket));
        local.excused_until = inherited.map(|it| local.excused_until.unwrap_or(now.boot.plus(it.lease())));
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
            local.eligible = None;
            local.delay = Delay::None;
            self.withdraw(ticket);
        }
        State::Idle
    }

    /// The token of a lease of this site that is in the register but has no receipt. A token that this
    /// process proposed and never armed needs none: if this site will not try again, a confirming round frees it.
    fn unfenced_tenure(&self, ticket: &TicketName, local: &Local) -> Option<Token> {
        if planted!(TakesOwnUnfenced) {
            return None;
        }
        if planted!(WritesOffOwn) {
            return None;
        }
        let settled = |token| local.receipt >= Some(token) || local.never_armed == Some(token);
        self.own_tenure(ticket).max(local.reported_token).filter(|&token| !settled(token))
    }

    /// The token of a lease that this site has fenced but not yet released. Other sites may be waiting for
    /// the release.
    fn unreleased_tenure(&self, ticket: &TicketName, local: &Local) -> Option<Token> {
        self.own_tenure(ticket).filter(|&token| local.receipt >= Some(token))
    }

    /// Whether this site acquires the ticket again without releasing it first, which would only let other
    /// sites in.
    pub(super) fn takes_back(&self, now: Now, ticket: &TicketName, local: &Local) -> bool {
        let has_failed_check = matches!(local.readiness, Readiness::Failed(_));
        // The site's database may still be starting. Other sites wait no longer for that than for a dead holder.
        let is_excused = || local.excused_until.is_none_or(|until| now.boot < until);
        let is_vacated =
            || self.cx.intent(ticket).is_some_and(|intent| intent.vacate >= self.own_tenure(ticket));
        let has_claim = if local.lapsed {
            !has_failed_check
        } else {
            self.has_newest_data(ticket) && (!has_failed_check || is_excused())
        };
        has_claim
            && local.resting.is_none()
            && self.trusts_receipt(ticket, local)
            && self.related.followers_stopped
            && !is_vacated()
            && self.would_hold(now, ticket, local).is_some()
    }

    /// Whether this site has lost its lease in a crash, has recovered, and may have data that the others lack. Tickets
    /// with replicated data are recognised by their prerequisites.
    fn has_newest_data(&self, ticket: &TicketName) -> bool {
        let is_inherited =
            |it: &Tenancy| it.site == self.cx.me() && it.incarnation != self.cx.life.incarnation;
        let settings = &self.cx.settings;
        let is_able = |state: SiteState| !state.is_unready && !state.has_failed_start;
        self.cx.ownership(ticket).held().is_some_and(is_inherited)
            && settings.dependencies.with_followers(ticket).any(|it| !settings.prerequisites(it).is_empty())
            && is_able(self.cx.own_state(ticket, self.fence_up))
            && !planted!(NewestDataReleased)
    }

    /// Whether the ending lease ends only for lack of a quorum.
    pub(super) fn lapses(&self, tenure: &Tenure) -> bool {
        self.heartbeats.suspension() == Some(Suspension::Unheard)
            && tenure.progress == Progress::Running
            && !planted!(LapseOverlooked)
    }

    pub(super) fn own_tenure(&self, ticket: &TicketName) -> Option<Token> {
        let me = self.cx.me();
        self.cx.ownership(ticket).held().filter(|t| t.site == me).map(|t| t.token)
    }

    /// `Some` with the preferred site if this site should hold the ticket, by the desired state that it knows
    /// or is writing.
    pub(super) fn would_hold(
        &self,
        now: Now,
        ticket: &TicketName,
        local: &Local,
    ) -> Option<Option<MemberId>> {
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
    pub(super) fn occasion(
        &self,
        ticket: &TicketName,
        local: &Local,
        intent: Option<&Intent>,
        last: Token,
    ) -> Occasion {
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
        // A follower has no other candidate than the site of its leader.
        let rank = if self.related.leader.is_some() || local.lapsed || self.has_newest_data(ticket) {
            0
        } else {
            let state_for = |name: &TicketName| self.cx.own_state(name, self.fence_up);
            let splits_group = self.cx.rules(now).splits_group(ticket, self.cx.me(), state_for);
            let state = SiteState { is_resting: local.resting.is_some(), splits_group, ..state_for(ticket) };
            let returns =
                !state.is_resting && takers::has_target_dropped_out(self.cx, now, ticket, local, soonest);
            self.cx.rules(now).rank(ticket, preferred, self.cx.me(), state, returns)
        };
        // All ranks begin to ask about `after` together, so that either all of them wait for it, or none.
        let first = if self.cx.settings.dependencies.needs(ticket).after.is_empty() { rank } else { 0 };
        if self.is_hindered(now, ticket, local, first, soonest)
            || self.is_delayed(now, local, rank, soonest)
            || (first != rank && self.is_hindered(now, ticket, local, rank, soonest))
        {
            return self.withdraw(ticket);
        }
        if !readiness::is_ready(self.cx, now, ticket, local, soonest) {
            return self.withdraw(ticket);
        }
        if self.has_tried_without_quorum(ticket) {
            return soonest.boot(now.boot.plus(self.cx.settings.timing.retry()));
        }
        self.begin_or_wait(now, ticket, rank, Aim::Acquire, soonest);
        if self.proposer.round_for(ticket).is_some() {
            local.looked = Some(now.boot);
        }
    }

    /// Whether this site has lost quorum, and its round for the ticket has ended. It may be able to send but not to
    /// receive, and then a higher ballot would only outbid the sites that can win.
    fn has_tried_without_quorum(&self, ticket: &TicketName) -> bool {
        if !self.heartbeats.has_lost_quorum() || self.proposer.round_for(ticket).is_some() {
            return false;
        }
        let (key, memory) = (Key::Ownership(ticket.clone()), &self.cx.memory);
        let promised = memory.promised(&key);
        promised.is_of(self.cx.me())
            && memory.accepted(&key).is_some_and(|it| it.ballot < promised)
            && !planted!(DeafSiteOutbids)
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

    /// Whether a site of better rank has released the ticket by itself, so that waiting for its check would
    /// only prolong the outage.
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
        let me = self.cx.me();
        let last = local.last_tenure(self.cx.ownership(ticket).token()).unwrap_or_default();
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
    pub(super) fn is_behind(&self, ticket: &TicketName, rank: u8) -> bool {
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
        let intent = self.cx.intent(ticket);
        let ownership = self.cx.ownership(ticket);
        let is_awaited = ownership.held().is_none()
            && intent.is_some_and(|it| it.wanted.preferred() == Some(Some(self.cx.me())));
        let occasion =
            if is_awaited { self.occasion(ticket, local, intent, ownership.token()) } else { Occasion::Held };
        let hindrance = self
            .cx
            .hindrance(now, ticket, self.fence_up, occasion)
            .filter(|why| why.is_firm() || !is_awaited);
        let rests = local.resting.is_some() && !rest::may_end_early(self.cx, now, ticket);
        let after = self.related.consult(soonest);
        let depends = after == Started::No || self.cx.rules(now).check_leader(ticket, self.cx.me()).is_err();
        let refusal =
            (!is_listed).then_some(TicketRefusal::NotConfigured).or(hindrance.map(|why| why.refusal()));
        let refusal = refusal.or(depends.then_some(TicketRefusal::Dependency));
        let failed = |at: Now| now.since_at_most(at) < CHECK_AGAIN;
        let answer = match (refusal, local.readiness) {
            (Some(refusal), _) => Some(refusal),
            (None, Readiness::Failed(at)) if failed(at) => Some(TicketRefusal::CheckFailed),
            (None, _) => {
                // A new check would interrupt the acquisition that is under way.
                if !is_awaited || self.proposer.round_for(ticket).is_none() {
                    readiness::forget_old_pass(now, local);
                }
                let is_ready = readiness::is_ready(self.cx, now, ticket, local, &mut Soonest::default());
                if !is_ready || after == Started::Unknown {
                    return;
                }
                // This refusal comes last, because operators and failed starts override it.
                rests.then_some(TicketRefusal::Resting)
            }
        };
        for (to, nonce, id) in core::mem::take(&mut local.askers) {
            self.cx.reply(to, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal: answer });
        }
    }
}
