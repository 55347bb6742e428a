//! The state machine of one manual ticket at a site. A grant or revoke goes to the site itself, which asks
//! the other sites before it starts.

mod offer;

use core::task::Poll;

use sitegate_mutant::planted;
use sitegate_types::{Arming, Boot, Deadline, Now, Span};

use super::claims;
use super::state::{ManualStage, Requester};
use crate::attributes::Occasion;
use crate::command::{CommandRefusal, Done, Errand, Reply};
use crate::ids::{MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::member::conditions;
use crate::member::consensus::proposer::Proposer;
use crate::member::context::Context;
use crate::member::leases::readiness;
use crate::member::leases::tenure::START_AGAIN;
use crate::member::leases::ticket::{Local, Readiness, State};
use crate::member::lost_hosts;
use crate::message::{Body, RequestId};
use crate::note::{GiveUp, Note};
use crate::order::{FenceEvent, FenceReason, FenceReport, Order};
use crate::ownership::Ownership;
use crate::refusal::TicketRefusal;
use crate::settings::Twice;
use crate::timer::Soonest;
use crate::value::Claim;

/// The deadline of a manual ticket. The fence daemon needs one, so it gets one that never comes.
const FOR_GOOD: Span = Span::from_secs(10 * 365 * 86_400);

/// This site's logic for one manual ticket. The ticket's local state is passed in, and no other ticket's is
/// reachable.
pub(crate) struct ManualSite<'a> {
    pub(crate) cx: &'a mut Context,
    pub(crate) proposer: &'a mut Proposer,
    /// Whether the fence daemon is connected. Without it, nothing is taken, and nothing is known to have
    /// stopped.
    pub(crate) fence_up: bool,
}

impl ManualSite<'_> {
    fn reason_to_disclaim(&self, now: Now, ticket: &TicketName) -> Option<GiveUp> {
        self.cx
            .rules(now)
            .reason_to_disclaim(ticket, self.cx.me(), self.cx.own_state(ticket, self.fence_up))
            .filter(|_| !self.cx.lacks_settings())
    }

    /// Takes every action that is due for the ticket, and returns its next wake-up. Idempotent.
    pub(crate) fn step(&mut self, now: Now, ticket: &TicketName, local: &mut Local) -> Soonest {
        let mut soonest = Soonest::default();
        let me = self.cx.me();
        // A round from before the ticket was manual must not begin a lease after this site has called the
        // ticket free.
        if self.proposer.round_for(ticket).is_some() && !planted!(RoundOutlivesReload) {
            self.proposer.end(self.cx, &Key::Ownership(ticket.clone()));
        }
        match &local.manual.stage {
            ManualStage::Idle => self.step_idle(now, ticket, local, &mut soonest),
            ManualStage::Asking { .. } => self.step_asking(now, ticket, local, &mut soonest),
            ManualStage::Arming(token) | ManualStage::Held(token) | ManualStage::Restarting(token) => {
                let token = *token;
                let other =
                    self.cx.claimants(ticket).find(|(site, claim)| *site != me && claim.token > token);
                if let Some(why) = self.reason_to_disclaim(now, ticket) {
                    local.manual.is_evicted = true;
                    self.leave(ticket, local, token, why);
                } else if let Some((site, _)) = other
                    && self.cx.settings.granted_twice(ticket) == Some(Twice::Fence)
                {
                    self.refuse_callers(local, &CommandRefusal::WentTo(site));
                    self.cx.note(Note::Relinquishing(ticket.clone(), token, GiveUp::GrantedTwice));
                    self.fence(ticket, local, token, FenceReason::Lost, false);
                } else {
                    if let Some(at) = conditions::ages_at(self.cx, now, ticket, me, Occasion::Held) {
                        soonest.boot(at);
                    }
                    self.reaffirm(ticket, token);
                    self.start_again(now, ticket, local, &mut soonest);
                }
            }
            ManualStage::Stopping(_) | ManualStage::Fencing(..) => {}
        }
        self.answer_offers(now, ticket, local, &mut soonest);
        soonest
    }

    /// Claims the ticket again if this site has outlasted a later holder or an attestation, or if the claim
    /// was made by a life whose state is lost.
    fn reaffirm(&mut self, ticket: &TicketName, token: Token) {
        let claim = Claim { token, held: true };
        let own = claims::own_ballot(self.cx, ticket);
        let claims = self.cx.settings.sites().filter_map(|site| self.cx.claim(ticket, site));
        let outlasted = claims.filter(|other| !other.held).any(|other| other.token > own.token());
        let attested = self.cx.intent(ticket).and_then(|intent| intent.attested);
        let attested = attested.filter(|attested| own.token() <= *attested && !planted!(AttestedClaimKept));
        let is_current =
            claims::is_of_this_store(self.cx, ticket) && self.cx.claim(ticket, self.cx.me()) == Some(&claim);
        if outlasted || attested.is_some() || !is_current {
            let ballot = claims::next_ballot(self.cx, ticket, attested.unwrap_or_default().max(token));
            claims::publish(self.cx, ticket, ballot, claim);
        }
    }

    /// Schedules a restart here after a failed health check.
    pub(crate) fn on_unhealthy(&mut self, now: Now, ticket: &TicketName, local: &mut Local, token: Token) {
        if local.manual.stage == ManualStage::Held(token) {
            self.cx.note(Note::Unhealthy(ticket.clone(), token));
            local.manual.again = Some(now.boot);
            self.cx.drive_soon(now, ticket);
        }
    }

    /// Restarts the service here when that is due. A manual ticket never fails over.
    fn start_again(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        let (ManualStage::Held(token), Some(at)) = (&local.manual.stage, local.manual.again) else { return };
        if now.boot < at {
            return soonest.boot(at);
        }
        self.cx.note(Note::RestartsHere(ticket.clone(), *token));
        self.cx.order(Order::Stop(ticket.clone(), *token), None);
        local.manual.stage = ManualStage::Restarting(*token);
        local.manual.again = None;
    }

    /// Resumes a ticket that an earlier process of this site held, or fences it.
    fn step_idle(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        local.manual.is_evicted &= self.cx.claimants(ticket).next().is_none();
        if !self.fence_up {
            return; // the fence daemon will report
        }
        let claim = self.cx.claim(ticket, self.cx.me()).filter(|claim| claim.held).map(|claim| claim.token);
        let (armed, fencing) = local.report.take().map_or((None, None), |report| {
            let FenceReport { armed, fencing, .. } = *report;
            // A receipt may have arrived since the report.
            let open = |token: &Token| local.receipt < Some(*token);
            (armed.map(|(token, _)| token).filter(open), fencing.filter(open))
        });
        let may_hold = claim.is_some() && self.reason_to_disclaim(now, ticket) != Some(GiveUp::Unconfigured);
        // The release of a claim may have been lost with the store, before any other member saw it.
        let again = may_hold && (claims::is_of_this_store(self.cx, ticket) || planted!(LostClaimRevived));
        if let Some(token) = fencing {
            self.fence(ticket, local, token, FenceReason::Lost, again);
        } else if armed.is_some() && armed == claim && may_hold {
            let token = claim.unwrap_or_default();
            self.cx.note(Note::Resumed(ticket.clone(), token));
            self.arm(now, ticket, local, token);
        } else if armed.is_none() && lost_hosts::is_predecessors_claim(self.cx, ticket) {
            // A fence here would prove nothing about the host that made the claim.
        } else if let Some(token) = armed.or(claim).filter(|token| local.receipt < Some(*token)) {
            self.fence(ticket, local, token, FenceReason::Unknown, again);
        } else if claim.is_some() && !again {
            self.disclaim(now, ticket);
        } else if again {
            // This host has rebooted, and the ticket may have been granted to another site meanwhile.
            local.manual.stage = self.asking(now, false);
            soonest.boot(now.boot);
        }
    }

    /// Reconciles the ticket's state with the fence daemon's report after a new connection.
    pub(crate) fn reconcile(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        let report = local.report.take();
        local.receipt = local.receipt.max(report.as_ref().and_then(|r| r.receipt));
        let armed = report.as_ref().and_then(|r| r.armed).map(|(token, _)| token);
        match local.manual.stage {
            ManualStage::Idle | ManualStage::Asking { .. } => local.report = report,
            ManualStage::Arming(token) | ManualStage::Held(token)
                if local.receipt < Some(token) && armed == Some(token) =>
            {
                self.arm(now, ticket, local, token);
            }
            ManualStage::Arming(token) if local.receipt < Some(token) && armed.is_none() => {
                self.arm(now, ticket, local, token);
            }
            ManualStage::Arming(token) | ManualStage::Held(token) | ManualStage::Restarting(token) => {
                self.fence_or_go_on(now, ticket, local, token, true);
            }
            ManualStage::Stopping(token) => self.fence_or_go_on(now, ticket, local, token, false),
            ManualStage::Fencing(token, again) => self.fence_or_go_on(now, ticket, local, token, again),
        }
    }

    fn fence_or_go_on(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        again: bool,
    ) {
        if local.receipt >= Some(token) {
            self.on_fenced(now, ticket, local, again);
        } else {
            self.fence(ticket, local, token, FenceReason::Unknown, again);
        }
    }

    /// Handles a fence event for a manual ticket.
    pub(crate) fn on_fence(&mut self, now: Now, ticket: &TicketName, local: &mut Local, event: &FenceEvent) {
        match (event, &local.manual.stage) {
            (FenceEvent::Armed(armed) | FenceEvent::Ready(armed), ManualStage::Arming(arming))
                if armed.token == *arming =>
            {
                let Arming { token, deadline, .. } = *armed;
                self.cx.note(Note::Held(ticket.clone(), token, deadline));
                if matches!(event, FenceEvent::Armed(..)) {
                    self.cx.order(Order::Start(ticket.clone(), token), None);
                }
                local.manual.stage = ManualStage::Held(token);
                self.answer_callers(local, &Reply::Done(Done::Held(self.cx.me(), token)));
                // If the ticket was resumed after a restart, another site's claim may have arrived earlier.
                self.cx.drive_soon(now, ticket);
            }
            (FenceEvent::ArmRefused(_, token), ManualStage::Arming(arming)) if token == arming => {
                let refusal = CommandRefusal::Unwilling(self.cx.me(), TicketRefusal::NoFence);
                self.refuse_callers(local, &refusal);
                self.fence(ticket, local, *token, FenceReason::Unknown, false);
            }
            (FenceEvent::Started(_, token, false), ManualStage::Held(held)) if token == held => {
                self.cx.note(Note::StartFailed(ticket.clone(), *token));
                local.manual.again = Some(now.boot.plus(START_AGAIN));
                self.cx.drive_soon(now, ticket);
            }
            (FenceEvent::Stopped(_, token, true), ManualStage::Restarting(stopping)) if token == stopping => {
                self.cx.order(Order::Start(ticket.clone(), *token), None);
                local.manual.stage = ManualStage::Held(*token);
            }
            (FenceEvent::Stopped(_, token, false), ManualStage::Restarting(stopping))
                if token == stopping =>
            {
                self.fence(ticket, local, *token, FenceReason::Unhealthy, true);
            }
            (FenceEvent::Stopped(_, token, _), ManualStage::Stopping(stopping)) if token == stopping => {
                self.fence(ticket, local, *token, FenceReason::Release, false);
            }
            (FenceEvent::Receipt(_, token), stage) => {
                local.receipt = local.receipt.max(Some(*token));
                let (of, again) = match stage {
                    ManualStage::Arming(of) | ManualStage::Held(of) | ManualStage::Restarting(of) => {
                        (*of, true)
                    }
                    ManualStage::Stopping(of) => (*of, false),
                    ManualStage::Fencing(of, again) => (*of, *again),
                    ManualStage::Idle | ManualStage::Asking { .. } => return,
                };
                if of <= *token {
                    self.cx.note(Note::Fenced(ticket.clone(), of));
                    self.on_fenced(now, ticket, local, again);
                }
            }
            _ => {}
        }
    }

    /// Claims the ticket under a token above all that this site knows.
    fn claim_again(&mut self, ticket: &TicketName, local: &Local) -> Token {
        let told = if let ManualStage::Asking { last, .. } = local.manual.stage { last } else { Token(0) };
        let ballot = claims::next_ballot(self.cx, ticket, told.max(local.receipt.unwrap_or_default()));
        claims::publish(self.cx, ticket, ballot, Claim { token: ballot.token(), held: true });
        ballot.token()
    }

    fn take(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        let token = self.claim_again(ticket, local);
        local.manual.is_evicted = false;
        self.cx.note(Note::Taken(ticket.clone(), token));
        self.arm(now, ticket, local, token);
    }

    fn arm(&mut self, now: Now, ticket: &TicketName, local: &mut Local, token: Token) {
        local.manual.again = None;
        let deadline = Deadline::after(now, FOR_GOOD);
        self.cx.arm(Arming { resource: ticket.clone(), token, deadline });
        local.manual.stage = ManualStage::Arming(token);
    }

    fn leave(&mut self, ticket: &TicketName, local: &mut Local, token: Token, why: GiveUp) {
        self.cx.note(Note::Relinquishing(ticket.clone(), token, why));
        self.cx.order(Order::Stop(ticket.clone(), token), None);
        local.manual.stage = ManualStage::Stopping(token);
    }

    fn fence(&mut self, ticket: &TicketName, local: &mut Local, token: Token, why: FenceReason, again: bool) {
        self.cx.order(Order::Fence(ticket.clone(), token, why), None);
        local.manual.stage = ManualStage::Fencing(token, again);
    }

    /// Handles the end of a fence. With `again`, the site keeps its claim and takes the ticket back.
    fn on_fenced(&mut self, now: Now, ticket: &TicketName, local: &mut Local, again: bool) {
        local.manual.stage = ManualStage::Idle;
        if !again {
            self.disclaim(now, ticket);
            let last = self.cx.claim(ticket, self.cx.me()).map_or(Token(0), |claim| claim.token);
            self.answer_callers(local, &Reply::Done(Done::Free(Ownership::released(last))));
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Withdraws this site's claim, if it has proof that the ticket has stopped.
    fn disclaim(&mut self, now: Now, ticket: &TicketName) {
        let has_proof =
            !lost_hosts::is_predecessors_claim(self.cx, ticket) && !self.cx.settings.plans(ticket).is_void;
        if let Some(claim) =
            self.cx.claim(ticket, self.cx.me()).copied().filter(|claim| claim.held && has_proof)
        {
            let ballot = claims::next_ballot(self.cx, ticket, claim.token);
            claims::publish(self.cx, ticket, ballot, Claim { held: false, ..claim });
            self.cx.drive_soon(now, ticket);
        }
    }

    fn refuse_callers(&mut self, local: &mut Local, refusal: &CommandRefusal) {
        self.answer_callers(local, &Reply::Refused(refusal.clone()));
    }

    fn answer_caller(&mut self, local: &mut Local, (to, nonce, id): Requester, reply: Reply) {
        local.manual.answered = Some((to, id, reply.clone()).into());
        self.cx.reply(to, nonce, Body::Entrusted { id, reply });
    }

    fn answer_callers(&mut self, local: &mut Local, reply: &Reply) {
        for caller in core::mem::take(&mut local.manual.callers) {
            self.answer_caller(local, caller, reply.clone());
        }
    }

    // Commands, and the question whether another site holds the ticket.

    /// Handles a relayed command, which may be a repeat.
    pub(crate) fn on_entrust(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        caller: Requester,
        errand: Errand,
        turn: Option<RequestId>,
    ) {
        let (from, nonce, id) = caller;
        if let Some((_, _, reply)) =
            local.manual.answered.as_deref().filter(|(to, of, _)| (*to, *of) == (from, id))
        {
            let reply = reply.clone();
            return self.cx.reply(from, nonce, Body::Entrusted { id, reply });
        }
        if local.manual.callers.contains(&caller) {
            return;
        }
        let current = *local.manual.turn.get_or_insert_with(|| self.cx.request_id());
        let counts = match turn {
            Some(turn) if turn != current && errand == Errand::Take => {
                self.outlasts_offers(ticket, local, turn)
            }
            _ => Poll::Ready(turn == Some(current)),
        };
        let Poll::Ready(counts) = counts else { return };
        if !counts && !planted!(LateErrandDone) {
            return self.cx.reply(from, nonce, Body::Turn { id, turn: current });
        }
        if errand != Errand::Offer {
            local.manual.turn = None;
            local.manual.displaced.clear();
            for (earlier, _) in core::mem::take(&mut local.manual.offers) {
                self.answer_caller(local, earlier, Reply::Refused(CommandRefusal::Overruled));
            }
        }
        match errand {
            Errand::Offer => self.on_offer(now, ticket, local, caller),
            Errand::Take => self.grant(now, ticket, local, caller, false),
            Errand::TakeUnasked => self.grant(now, ticket, local, caller, true),
            Errand::GiveUp => self.revoke(now, ticket, local, caller),
        }
    }

    /// Takes the ticket, after asking the other sites unless the grant is forced (`unasked`).
    fn grant(&mut self, now: Now, ticket: &TicketName, local: &mut Local, caller: Requester, unasked: bool) {
        let me = self.cx.me();
        let refusal = self.refusal(now, ticket, local);
        let holder = || self.cx.claimants(ticket).find(|(site, _)| *site != me).map(|(site, _)| site);
        let elsewhere = || holder().filter(|_| !unasked).map(CommandRefusal::ClaimedBy);
        let lost_host = || self.lost_host(ticket).filter(|_| !unasked);
        if let Some(refusal) = refusal.or_else(elsewhere).or_else(lost_host) {
            return self.answer_caller(local, caller, Reply::Refused(refusal));
        }
        let manual = &mut local.manual;
        match manual.stage {
            ManualStage::Held(token) | ManualStage::Restarting(token) => {
                self.answer_caller(local, caller, Reply::Done(Done::Held(me, token)));
            }
            ManualStage::Stopping(_) | ManualStage::Fencing(..) => {
                self.answer_caller(local, caller, Reply::Refused(CommandRefusal::Busy));
            }
            ManualStage::Arming(_) => manual.callers.push(caller),
            ManualStage::Idle | ManualStage::Asking { .. } => {
                manual.callers.push(caller);
                let unasked = unasked || planted!(OthersNotAsked);
                if unasked || manual.stage == ManualStage::Idle {
                    manual.stage = self.asking(now, unasked);
                }
                self.cx.drive_soon(now, ticket);
            }
        }
    }

    /// The refusal of a command while an earlier installation of this site may still run the ticket.
    fn lost_host(&self, ticket: &TicketName) -> Option<CommandRefusal> {
        lost_hosts::is_predecessors_claim(self.cx, ticket)
            .then(|| CommandRefusal::RunsAlone(ticket.clone(), self.cx.me()))
    }

    /// Why this site would not take the ticket.
    fn refusal(&self, now: Now, ticket: &TicketName, local: &Local) -> Option<CommandRefusal> {
        let me = self.cx.me();
        match self.cx.firm_hindrance(now, ticket, self.fence_up, Occasion::Granted) {
            Some(why) => Some(why.of_manual(me)),
            None if local.resting.is_some() => Some(CommandRefusal::Unwilling(me, TicketRefusal::Resting)),
            // The ticket's earlier lease is still being given up.
            None => (local.state != State::Idle).then_some(CommandRefusal::Busy),
        }
    }

    /// Gives the ticket up.
    fn revoke(&mut self, now: Now, ticket: &TicketName, local: &mut Local, caller: Requester) {
        local.manual.is_evicted = false;
        if let Some(refusal) = self.lost_host(ticket) {
            return self.answer_caller(local, caller, Reply::Refused(refusal));
        }
        let me = self.cx.me();
        match local.manual.stage {
            ManualStage::Arming(token) | ManualStage::Held(token) | ManualStage::Restarting(token) => {
                self.refuse_callers(local, &CommandRefusal::Overruled);
                self.leave(ticket, local, token, GiveUp::Revoked);
            }
            ManualStage::Fencing(token, _) => local.manual.stage = ManualStage::Fencing(token, false),
            ManualStage::Stopping(_) => {}
            ManualStage::Idle | ManualStage::Asking { .. } => {
                self.refuse_callers(local, &CommandRefusal::Overruled);
                local.manual.stage = ManualStage::Idle;
                let holder = self.cx.claimants(ticket).find(|(site, _)| *site != me).map(|(site, _)| site);
                let reply = match self.cx.claim(ticket, me).filter(|claim| claim.held) {
                    // The service stopped with this host's reboot, and has not been resumed since.
                    Some(claim) if self.fence_up && self.is_idle(local) => {
                        Reply::Done(Done::Free(Ownership::released(claim.token)))
                    }
                    Some(_) => Reply::Refused(CommandRefusal::Unwilling(me, TicketRefusal::NoFence)),
                    // The service may still be running here: under a lease from before the ticket was manual,
                    // or a claim that was lost with the disk.
                    None if !self.fence_up => {
                        Reply::Refused(CommandRefusal::Unwilling(me, TicketRefusal::NoFence))
                    }
                    None if !self.is_idle(local) => Reply::Refused(CommandRefusal::Busy),
                    None => Reply::Refused(holder.map_or(CommandRefusal::NotHeld, CommandRefusal::ClaimedBy)),
                };
                if matches!(reply, Reply::Done(_)) {
                    self.disclaim(now, ticket);
                }
                return self.answer_caller(local, caller, reply);
            }
        }
        local.manual.callers.push(caller);
    }

    /// Whether the ticket is stopped here: the fence daemon has reported that, and nothing has begun since.
    fn is_idle(&self, local: &Local) -> bool {
        local.report.is_none() && local.state == State::Idle && local.manual.stage == ManualStage::Idle
    }

    fn asking(&mut self, now: Now, unasked: bool) -> ManualStage {
        let me = self.cx.me();
        let open = self.cx.settings.sites().filter(|site| !unasked && *site != me).collect();
        let id = self.cx.request_id();
        let since = now.boot;
        ManualStage::Asking { id, unasked, open, last: Token(0), since, asked: Boot(0), tentative: false }
    }

    /// Claims the ticket and asks again. The claim goes with the question, so no site can later treat the
    /// ticket as a free, leased one.
    fn announce_claim(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        self.claim_again(ticket, local);
        local.manual.stage = self.asking(now, false);
        if let ManualStage::Asking { tentative, .. } = &mut local.manual.stage {
            *tentative = true;
        }
    }

    /// Refuses the callers and stops asking.
    fn stop_asking(&mut self, now: Now, ticket: &TicketName, local: &mut Local, why: &CommandRefusal) {
        self.refuse_callers(local, why);
        if let ManualStage::Asking { tentative: true, .. } = core::mem::take(&mut local.manual.stage) {
            self.disclaim(now, ticket);
        }
    }

    fn step_asking(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        let ManualStage::Asking { id, open, since, asked, .. } = &mut local.manual.stage else { return };
        let pause = self.cx.asks_again();
        // A site that has been removed since never answers, and runs nothing.
        open.retain(|site| self.cx.settings.is_site(*site));
        let Some(&first) = open.first() else {
            return self.take_if_ready(now, ticket, local, soonest);
        };
        if asked.0 > 0 && now.boot < asked.plus(pause) {
            return soonest.boot(asked.plus(pause));
        }
        // A site that resumes its own claim keeps asking for as long as it takes, since no client is waiting.
        if !local.manual.callers.is_empty() && now.boot >= since.plus(pause.times(2)) {
            self.stop_asking(now, ticket, local, &CommandRefusal::Unanswered(first));
            return soonest.boot(now.boot.plus(pause));
        }
        *asked = now.boot;
        if claims::is_claimed_here(self.cx, ticket) {
            self.cx.announce(&Key::Claim(ticket.clone(), self.cx.me()));
        }
        let body = Body::Settle { ticket: ticket.clone(), id: *id };
        open.iter().for_each(|site| self.cx.send(*site, body.clone()));
        soonest.boot(now.boot.plus(pause));
    }

    fn take_if_ready(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        let me = self.cx.me();
        let other = self.cx.claimants(ticket).find(|(site, _)| *site != me).map(|(site, _)| site);
        let asks = matches!(local.manual.stage, ManualStage::Asking { unasked: false, .. });
        if let Some(other) = other.filter(|_| asks) {
            // A forced grant has given the ticket to that site meanwhile.
            self.stop_asking(now, ticket, local, &CommandRefusal::ClaimedBy(other));
            if claims::is_claimed_here(self.cx, ticket) {
                local.manual.stage = self.asking(now, false);
            }
            return soonest.boot(now.boot.plus(self.cx.asks_again()));
        }
        if !self.cx.settings.lets_acquire(me) && !claims::is_claimed_here(self.cx, ticket) {
            self.stop_asking(now, ticket, local, &CommandRefusal::Unwilling(me, TicketRefusal::Standby));
        } else if !readiness::is_ready(self.cx, now, ticket, local, soonest) {
            if matches!(local.readiness, Readiness::Failed(_)) && !local.manual.callers.is_empty() {
                self.stop_asking(
                    now,
                    ticket,
                    local,
                    &CommandRefusal::Unwilling(me, TicketRefusal::CheckFailed),
                );
            }
        } else if asks && !claims::is_claimed_here(self.cx, ticket) && !planted!(ClaimNotAnnounced) {
            self.announce_claim(now, ticket, local);
            soonest.boot(now.boot);
        } else {
            local.readiness = Readiness::Unknown;
            self.take(now, ticket, local);
        }
    }

    /// Answers another site's question whether this site holds the ticket. If two sites ask each other, the
    /// one that has already claimed it proceeds, or else the one with the lower id.
    pub(crate) fn on_question(
        &mut self,
        from: MemberId,
        nonce: Nonce,
        ticket: &TicketName,
        local: &mut Local,
        id: RequestId,
    ) {
        let me = self.cx.me();
        let is_ahead = self.cx.claimants(ticket).any(|(site, _)| site == from);
        let yields = !claims::is_claimed_here(self.cx, ticket)
            && match local.manual.stage {
                ManualStage::Asking { unasked, .. } => from < me || (is_ahead && !unasked),
                _ => false,
            };
        if yields {
            self.refuse_callers(local, &CommandRefusal::WentTo(from));
            local.manual.stage = ManualStage::Idle;
        }
        let last = self.cx.claim(ticket, me).map_or(Token(0), |claim| claim.token);
        if !self.fence_up && !claims::is_claimed_here(self.cx, ticket) {
            return; // it is unknown whether the ticket runs here
        }
        let is_free = self.is_idle(local) && !claims::is_claimed_here(self.cx, ticket);
        let ownership = if is_free {
            Ownership::released(last)
        } else {
            Ownership::Held(Claim { token: last, held: true }.tenancy(me))
        };
        self.cx.reply(from, nonce, Body::Settled { ticket: ticket.clone(), id, ownership, intent: None });
    }

    /// Handles another site's answer whether it holds the ticket. An answer with an intent shows that the
    /// ticket `is_leased` there.
    #[expect(clippy::too_many_arguments, reason = "they are the message")]
    pub(crate) fn on_reply(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: &TicketName,
        local: &mut Local,
        request: RequestId,
        ownership: &Ownership,
        is_leased: bool,
    ) -> bool {
        let claim = self.cx.claim(ticket, self.cx.me()).filter(|claim| claim.held).map(|claim| claim.token);
        let ManualStage::Asking { id, open, last, tentative, .. } = &mut local.manual.stage else {
            return false;
        };
        if *id != request && !planted!(LateAnswerTaken) {
            return false;
        }
        *last = ownership.token().max(*last);
        match ownership.held().map(|tenancy| tenancy.token) {
            // The ticket was forced away from this site and revoked since. Its data may be stale: only a new
            // grant starts it here.
            None if claim.is_some()
                && local.manual.callers.is_empty()
                && ownership.token() > claims::own_ballot(self.cx, ticket).token()
                && !planted!(SupersededClaimResumed) =>
            {
                local.manual.stage = ManualStage::Idle;
                self.disclaim(now, ticket);
            }
            // A majority may have revoked the ticket since this site was asked to take it.
            None if is_leased && !planted!(TakenBesideMajority) => {
                self.stop_asking(now, ticket, local, &CommandRefusal::NotManual);
                self.disclaim(now, ticket);
            }
            None => {
                open.remove(&from);
            }
            // Both sites hold the ticket, and this one took it later. The other site gives it up, or an
            // operator decides.
            Some(theirs) if claim > Some(theirs) && !*tentative => return true,
            Some(_) => {
                self.refuse_callers(local, &CommandRefusal::ClaimedBy(from));
                local.manual.stage = ManualStage::Idle;
                self.disclaim(now, ticket);
            }
        }
        self.cx.drive_soon(now, ticket);
        true
    }
}
