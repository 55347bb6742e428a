//! A site that has nothing to do with the ticket: when it tries to hold it, and what it checks first (docs/dev/protocol.md, "Who acquires").

use sitegate_mutant::planted;

use super::Site;
use crate::attributes::{Attributes, Occasion};
use crate::durable::Record;
use crate::event::CheckId;
use crate::ids::{Ballot, MemberId, TicketName, Token};
use crate::member::round::{Aim, Phase};
use crate::member::ticket::{Local, Readiness, State};
use crate::message::Body;
use crate::order::{FenceReason, Order};
use crate::ownership::{FreeReason, Ownership, Takeover};
use crate::refusal::Refusal;
use crate::timer::Soonest;
use crate::value::{Intent, StandbyMode};
use sitegate_types::{Boot, Guard, Now, Span};

/// How long a failed check before acquiring is left alone.
const CHECK_AGAIN: Span = Span::from_secs(2);
/// How many heartbeats a site has for a ticket that was given to it before another one tries.
const COURTESY_HEARTBEATS: u64 = 5;
/// How long a passed check is believed, on top of the time that it may take.
const CHECK_BELIEVED: Span = Span::from_secs(10);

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
        if let Some(token) = self.unfenced_tenure(ticket, local) {
            if self.fence_up {
                self.cx.order(Order::Fence(ticket.clone(), token, FenceReason::Unknown), None);
                return State::Fencing { token, reason: FenceReason::Unknown };
            }
            return State::Idle; // the fence daemon will report
        }
        if let Some(token) = self.unreleased_tenure(ticket, local) {
            return self.step_stopped(now, ticket, token, true, soonest);
        }
        self.answer_askers(now, ticket, local);
        if self.step_settle(now, ticket, local, soonest) {
            return State::Idle;
        }
        if let Some(preferred) = self.would_hold(now, ticket, local) {
            self.step_candidate(now, ticket, local, preferred, soonest);
        } else {
            local.eligible = None;
            self.withdraw(ticket);
            if let Some(since) = local.resting {
                soonest.guard(Guard::after(since, self.check_hold(ticket)), now);
                self.step_rest(now, ticket, local, since, soonest);
            }
        }
        State::Idle
    }

    /// A tenure of this site that the register knows and the fence daemon has given no receipt for. A token that this
    /// process proposed and never armed needs none, unless other sites wait for a receipt and this one will not try again.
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

    /// A tenure of this site that is fenced, and that the others do not know to be over: one may wait for that.
    fn unreleased_tenure(&self, ticket: &TicketName, local: &Local) -> Option<Token> {
        self.own_tenure(ticket).filter(|&token| local.receipt >= Some(token))
    }

    fn own_tenure(&self, ticket: &TicketName) -> Option<Token> {
        let me = self.cx.me();
        self.cx.ownership(ticket).held().filter(|t| t.site == me).map(|t| t.token)
    }

    fn step_rest(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        since: Now,
        soonest: &mut Soonest,
    ) {
        let version = self.cx.intent(ticket).map_or(0, |intent| intent.version);
        let resting = &self.cx.memory.durable().resting;
        let commanded = resting.get(ticket).is_some_and(|&at| at != version);
        if commanded || now.certainly_past(since, self.check_hold(ticket)) {
            local.resting = None;
            self.cx.write(Record::Resting(ticket.clone(), None));
            soonest.boot(now.boot);
        }
    }

    fn check_hold(&self, ticket: &TicketName) -> Span {
        self.cx.settings.local.get(ticket).map_or(Span::ZERO, |local| local.check_hold)
    }

    /// Whether this site would hold the ticket, by the wishes it knows or is writing; and which site they prefer.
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
        let willing = !paused && self.cx.refusal(ticket, local, self.fence_up).is_none();
        // It may run where it was held as a manual ticket.
        let is_free = self.cx.claimants(ticket).next().is_none();
        (willing && is_free && !self.knows_to_be_kept_away(now, ticket, local)).then_some(preferred)
    }

    /// Whether this site may not acquire the ticket by what is said about it here. `last` is the last tenure.
    pub(super) fn is_kept_away(
        &self,
        now: Now,
        ticket: &TicketName,
        intent: &Intent,
        last: Token,
        said: Option<&Attributes>,
    ) -> bool {
        if self.cx.settings.prerequisites(ticket).is_empty() {
            return false;
        }
        let granted = self.proposer.grants(ticket) || intent.gives(self.cx.me(), last);
        let occasion = if granted { Occasion::Granted } else { Occasion::Takeover };
        self.cx.lacking(now, ticket, said, occasion).is_some()
    }

    /// The same by what this site knows.
    fn knows_to_be_kept_away(&self, now: Now, ticket: &TicketName, local: &Local) -> bool {
        let token = self.cx.ownership(ticket).token();
        let last = local.last_tenure(token).unwrap_or(token);
        let said = self.cx.attributes(ticket, self.cx.me()).map(|said| &**said);
        self.cx.intent(ticket).is_some_and(|intent| self.is_kept_away(now, ticket, intent, last, said))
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
        let rank = self.cx.settings.rank(ticket, preferred, self.cx.me());
        if self.is_hindered(now, ticket, local, rank, soonest) {
            return self.withdraw(ticket);
        }
        if self.is_ready(now, ticket, local, soonest) {
            self.begin_or_wait(now, ticket, rank, Aim::Acquire, soonest);
            if self.proposer.round_for(ticket).is_some() {
                local.looked = Some(now.boot);
            }
        } else {
            self.withdraw(ticket);
        }
    }

    /// Whether something keeps this site from trying now: another's lease, or its rank.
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

    /// While heartbeats renew the guard its end moves with them: whose silence to wait for, and how much of it.
    fn awaited_silence(&self, now: Now, ticket: &TicketName, rank: u8) -> Option<(MemberId, Span)> {
        let (holder, heard, guard) = self.acceptor.renewed_by(ticket)?;
        let is_held = self.cx.ownership(ticket).held().is_some_and(|tenancy| tenancy.site == holder);
        let after = self.cx.settings.step().times(u64::from(rank));
        let silence = guard.plus(after).minus(self.lead(ticket));
        (is_held && holder != self.cx.me() && now.boot < heard.boot.plus(silence))
            .then_some((holder, silence))
    }

    /// How long before a guard ends this site begins, so that it is parked when it does.
    fn lead(&self, ticket: &TicketName) -> Span {
        self.cx.check_within(ticket).plus(self.cx.settings.step().times(2))
    }

    /// When to look again if something keeps this site from trying now.
    fn hindered_until(&self, now: Now, ticket: &TicketName, local: &mut Local, rank: u8) -> Option<Boot> {
        let me = self.cx.me();
        if let Some(tenancy) = self.cx.ownership(ticket).held().filter(|t| t.site != me) {
            local.eligible = None;
            let attested = self.cx.intent(ticket).is_some_and(|intent| intent.attests(tenancy.token));
            if attested {
                return None;
            }
            let guard = self.acceptor.guard_of(ticket).filter(|(holder, ..)| *holder != me);
            let guard = guard.map(|(_, _, guard)| guard);
            if tenancy.takeover == Takeover::Confirmed && !planted!(ConfirmedNotAwaited) {
                let over = now.boot.plus(guard.map_or(Span::ZERO, |guard| guard.remaining(now)));
                return self.unconfirmed_until(now, ticket, local, tenancy.lease(), over);
            }
            return guard.and_then(|guard| self.guarded_until(now, ticket, guard, rank));
        }
        let steps = self.cx.settings.step().times(u64::from(rank));
        let checking = rank - u8::from(self.better_site_gave_up(ticket, rank));
        let checks = self.cx.check_within(ticket).times(u64::from(checking));
        let since = *local.eligible.get_or_insert(now);
        let at = since.boot.plus(steps).plus(checks).plus(self.courtesy(ticket, local));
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
        !commanded && self.cx.settings.rank(ticket, preferred, holder) < rank && !planted!(AwaitsLastHolder)
    }

    /// How much longer another site has for a ticket that somebody has just given it: the network may be slower than expected.
    fn courtesy(&self, ticket: &TicketName, local: &Local) -> Span {
        let (me, last) =
            (self.cx.me(), local.last_tenure(self.cx.ownership(ticket).token()).unwrap_or_default());
        let given = |intent: &Intent| {
            intent.wanted.preferred().flatten().is_some_and(|to| to != me && intent.gives(to, last))
        };
        if self.cx.intent(ticket).is_some_and(given) && !planted!(GiftNotAwaited) {
            self.cx.settings.timing.heartbeat.times(COURTESY_HEARTBEATS)
        } else {
            Span::ZERO
        }
    }

    /// A tenure that waits for a receipt or an attestation; the news of a receipt may have been lost with whoever knew it, so this
    /// site looks now and then.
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
        let remaining = guard.remaining(now).plus(step.times(u64::from(rank)));
        (remaining > lead).then(|| now.boot.plus(remaining.minus(lead)))
    }

    /// Whether a better candidate waits for the end of the guard here, and this site has not begun: it would only get
    /// votes that the other needs.
    pub(super) fn is_behind(&self, ticket: &TicketName, rank: u8) -> bool {
        self.proposer.round_for(ticket).is_none() && self.acceptor.has_better(self.cx, ticket, rank)
    }

    /// Whether the check before acquiring has passed lately, or there is none; has it run if not.
    pub(super) fn is_ready(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> bool {
        let Some(within) = self.cx.check(ticket) else { return true };
        let believed = CHECK_BELIEVED.plus(within);
        match local.readiness {
            Readiness::Passed(at) if now.since_at_most(at) < believed => {
                soonest.boot(at.boot.plus(believed));
                return true;
            }
            Readiness::Failed(at) if now.since_at_most(at) < CHECK_AGAIN => {
                soonest.boot(at.boot.plus(CHECK_AGAIN));
            }
            Readiness::Checking(_) => {}
            Readiness::Unknown | Readiness::Passed(_) | Readiness::Failed(_) => {
                let check = CheckId(self.cx.rng.next());
                local.readiness = Readiness::Checking(check);
                self.cx.out.check(ticket.clone(), check);
            }
        }
        false
    }

    /// Answers whoever wants to know whether this site would take the ticket, once its check has said.
    fn answer_askers(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        if local.askers.is_empty() {
            return;
        }
        let unmet = self.cx.unmet(now, ticket, self.cx.me(), Occasion::Held).map(|_| Refusal::Unmet);
        let refusal = self.cx.refusal(ticket, local, self.fence_up).or(unmet);
        let failed = |at: Now| now.since_at_most(at) < CHECK_AGAIN;
        let answer = match (refusal, local.readiness) {
            (Some(refusal), _) => Some(refusal),
            (None, Readiness::Failed(at)) if failed(at) => Some(Refusal::CheckFailed),
            (None, _) if self.is_ready(now, ticket, local, &mut Soonest::default()) => None,
            (None, _) => return,
        };
        for (to, nonce, id) in core::mem::take(&mut local.askers) {
            self.cx.reply(to, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal: answer });
        }
    }
}
