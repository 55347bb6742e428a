//! A site that holds the ticket: why it gives it up, why it proposes its tenure anew, and what becomes of ill resources.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use sitegate_mutant::planted;

use super::Site;
use crate::attributes::Occasion;
use crate::durable::Record;
use crate::ids::{MemberId, TicketName, Token};
use crate::key::Key;
use crate::member::round::Aim;
use crate::member::tenure::{Progress, Tenure};
use crate::member::ticket::{Local, State};
use crate::membership::MemberStatus;
use crate::message::Body;
use crate::note::{GiveUp, Note};
use crate::order::{FenceReason, Order};
use crate::timer::Soonest;
use crate::value::{StandbyMode, Wanted};
use sitegate_types::Now;

impl Site<'_> {
    pub(super) fn step_held(
        &mut self,
        now: Now,
        ticket: &TicketName,
        mut tenure: Box<Tenure>,
        local: &mut Local,
        soonest: &mut Soonest,
    ) -> State {
        let deadline = self.cx.countdown(&tenure).deadline();
        if deadline.has_passed(now) && !planted!(ForeverHeld) {
            return self.lose(ticket, tenure, FenceReason::Lost);
        }
        if self.cx.intent(ticket).is_some_and(|intent| intent.attests(tenure.terms.token)) {
            return self.lose(ticket, tenure, FenceReason::Attested);
        }
        if tenure.cohort.is_none() {
            soonest.deadline(deadline);
        }
        if let Some(at) = self.cx.ages_at(now, ticket, self.cx.me(), Occasion::Held) {
            soonest.boot(at);
        }
        if let Some((why, wish)) = self.reason_to_leave(now, ticket, &tenure)
            && self.is_wish_certain(now, wish.as_ref(), &mut tenure, soonest)
        {
            return self.leave(ticket, tenure, why);
        }
        self.step_health(now, ticket, &mut tenure, soonest);
        if let Progress::GivingUp = tenure.progress {
            self.rest(now, ticket, local);
            return self.leave(ticket, tenure, GiveUp::Unhealthy);
        }
        // A move to the holder needs no check before acquiring: nothing is acquired.
        for (to, nonce, id) in core::mem::take(&mut local.askers) {
            self.cx.reply(to, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal: None });
        }
        let aim = if local.waiters.is_empty() {
            self.reason_to_renew(now, ticket, &mut tenure, soonest)
        } else {
            Some(Aim::Settle)
        };
        if let Some(aim) = aim {
            self.begin_or_wait(now, ticket, 0, aim, soonest);
        }
        State::Held(tenure)
    }

    /// Why the holder should give the ticket up, by the wishes it knows.
    fn reason_to_leave(
        &self,
        now: Now,
        ticket: &TicketName,
        tenure: &Tenure,
    ) -> Option<(GiveUp, Option<Key>)> {
        let me = self.cx.me();
        if let Some(intent) = self.cx.intent(ticket) {
            let key = Some(Key::Intent(ticket.clone()));
            if intent.wanted == Wanted::Revoked {
                return Some((GiveUp::Revoked, key));
            }
            if intent.vacate.is_some_and(|vacate| tenure.terms.token <= vacate) {
                return Some((GiveUp::Vacate, key));
            }
        }
        if self.cx.departing || self.cx.settings.status(me) == MemberStatus::Leaving {
            return Some((GiveUp::Standby, None));
        }
        if self.cx.standby_mode(me) == StandbyMode::Vacate {
            return Some((GiveUp::Standby, Some(Key::Standby(me))));
        }
        if self.cx.unmet(now, ticket, me, Occasion::Held).is_some() {
            let said = self.cx.attributes(ticket, me).is_some();
            return Some((GiveUp::Unmet, said.then(|| Key::Attributes(ticket.clone(), me))));
        }
        let is_leased = !self.cx.settings.is_manual(ticket) && self.cx.is_configured(ticket);
        (!is_leased).then_some((GiveUp::Unconfigured, None))
    }

    /// Whether a wish is chosen, so that it cannot get lost any more. Whoever proposed it may have died half way: then
    /// the holder completes it.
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
        let at = since.plus(patience).max(self.proposer.contended_until(key));
        if now.boot >= at {
            tenure.uncertain = None;
            self.begin_round(now, key, 0, Aim::Complete);
        } else {
            soonest.boot(at);
        }
        false
    }

    /// Durably unwilling for a while, so that nothing bounces.
    fn rest(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        let version = self.cx.intent(ticket).map_or(0, |intent| intent.version);
        local.resting = Some(now);
        self.cx.write(Record::Resting(ticket.clone(), Some(version)));
    }

    /// Whether the holder should propose its tenure anew: other terms, wider support, forgiven takeovers, failback.
    fn reason_to_renew(
        &mut self,
        now: Now,
        ticket: &TicketName,
        tenure: &mut Tenure,
        soonest: &mut Soonest,
    ) -> Option<Aim> {
        if self.pulse.is_barred() || self.proposer.round_for(ticket).is_some() {
            return None;
        }
        let expire = self.cx.settings.tickets.get(ticket)?.expire;
        if expire < tenure.expire {
            self.cx.leave_cohort(ticket, tenure);
            tenure.count_with(expire, now);
        }
        let terms = &tenure.terms;
        if self.cx.settings.takeover_terms(ticket, Some(terms))? != (terms.acquire_after, terms.takeover) {
            return Some(Aim::Renew);
        }
        // Going back to a longer E takes a new ballot too: some acceptors may have voted for the shorter one.
        if expire != terms.expire || expire != tenure.expire {
            if self.cx.may_propose(ticket, tenure, expire) {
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
        self.ask_failback(now, ticket, tenure, soonest);
        None
    }

    /// A member that answers, but does not support the ticket, is won by a new proposal: healed cuts must not shrink
    /// support for good.
    fn should_widen(
        &self,
        now: Now,
        ticket: &TicketName,
        tenure: &mut Tenure,
        soonest: &mut Soonest,
    ) -> bool {
        let pause = self.cx.support_within();
        let ballot = tenure.ballot;
        let lacks = self.cx.lacks_support(now, |_, mirror| mirror.lists(ticket, ballot));
        // Heartbeats only notice that a cohort begins to lack support, not that it lacks somebody else's now.
        let is_watched =
            tenure.cohort.and_then(|id| self.cx.cohorts.get(id)).is_some_and(|cohort| !cohort.lacks_support);
        if lacks || !is_watched {
            soonest.boot(now.boot.plus(pause)); // heartbeats watch over a cohort that lacks nobody
        }
        tenure.should_widen(now, lacks, pause)
    }

    /// Asks the preferred site now and then whether it would take the ticket back.
    fn ask_failback(&mut self, now: Now, ticket: &TicketName, tenure: &mut Tenure, soonest: &mut Soonest) {
        let wanted = self.cx.intent(ticket).and_then(|intent| intent.wanted.preferred());
        let Some(Some(site)) = wanted else { return };
        let failback = self.cx.settings.tickets.get(ticket).is_some_and(|t| t.failback);
        let idle = site == self.cx.me() || tenure.progress != Progress::Running;
        if !failback || idle || !self.cx.could_take(now, ticket, site) {
            return;
        }
        if tenure.is_failback_due(now) {
            let id = self.cx.request_id();
            self.cx.send(site, Body::Willing { ticket: ticket.clone(), id });
            tenure.failback = Some(id);
        }
        soonest.boot(tenure.failback_at());
    }

    /// Ill resources: ask the others, then give up or restart here.
    fn step_health(&mut self, now: Now, ticket: &TicketName, tenure: &mut Tenure, soonest: &mut Soonest) {
        let Progress::Asking { open, until, .. } = &tenure.progress else { return };
        if !open.is_empty() && now.boot < *until {
            soonest.boot(*until);
            return;
        }
        let token = tenure.terms.token;
        self.cx.note(Note::RestartsHere(ticket.clone(), token));
        self.cx.order(Order::Stop(ticket.clone(), token), None);
        tenure.progress = Progress::Restarting;
    }

    /// The resources are ill, from the start on or later: other sites are asked whether they would take the ticket.
    pub(in crate::member) fn on_unhealthy(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        at_start: bool,
    ) {
        let id = self.cx.request_id();
        let me = self.cx.me();
        let could = |site: &MemberId| *site != me && self.cx.could_take(now, ticket, *site);
        let others: BTreeSet<MemberId> = self.cx.settings.sites().filter(could).collect();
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
}
