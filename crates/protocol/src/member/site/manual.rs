//! Manual tickets: administrators grant and revoke them at the site itself, which asks the others first. There is no lease, and no majority
//! (docs/dev/protocol.md, "Manual tickets").

mod asked;

use sitegate_mutant::planted;

use super::Site;
use crate::attributes::Occasion;
use crate::command::{CommandRefusal, Done, Reply};
use crate::ids::{TicketName, Token};
use crate::member::manual::{Caller, Stage};
use crate::member::ticket::{Local, State};
use crate::message::Body;
use crate::note::{GiveUp, Note};
use crate::order::{FenceEvent, FenceReason, FenceReport, Order};
use crate::ownership::Ownership;
use crate::refusal::Refusal;
use crate::settings::Twice;
use crate::timer::Soonest;
use crate::value::Claim;
use sitegate_types::{Deadline, Now, Span};

/// The fence daemon knows deadlines only: this is none.
const FOR_GOOD: Span = Span::from_secs(10 * 365 * 86_400);
/// How long after a start that has failed it is tried again.
const START_AGAIN: Span = Span::from_secs(10);

impl Site<'_> {
    /// Whether people decide about the ticket, by the configuration. What has begun otherwise, and by a configuration before, ends as it began.
    pub(in crate::member) fn goes_by_people(&self, ticket: &TicketName, local: Option<&Local>) -> bool {
        let (state, stage) = local.map_or((&State::Idle, &Stage::Idle), |l| (&l.state, &l.manual.stage));
        match (state, stage) {
            (State::Idle, Stage::Idle) => self.cx.settings.is_manual(ticket) || self.claims(ticket),
            (State::Idle, _) => true,
            _ => false,
        }
    }

    /// Whether this site may hold it as a manual ticket.
    fn may_hold_manual(&self, ticket: &TicketName) -> bool {
        self.cx.settings.is_manual(ticket) && self.cx.is_configured(ticket)
    }

    /// Does whatever is to be done now. Idempotent.
    pub(super) fn step_manual(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        soonest: &mut Soonest,
    ) {
        let me = self.cx.me();
        // A round from before the ticket was manual must not begin a lease after this site has called the ticket free.
        if self.proposer.round_for(ticket).is_some() && !planted!(RoundOutlivesReload) {
            self.end_own_round(ticket);
        }
        match &local.manual.stage {
            Stage::Idle => self.step_idle_manual(now, ticket, local, soonest),
            Stage::Asking { .. } => self.step_asking(now, ticket, local, soonest),
            Stage::Arming(token) | Stage::Held(token) | Stage::Restarting(token) => {
                let token = *token;
                let other =
                    self.cx.claimants(ticket).find(|(site, claim)| *site != me && claim.token > token);
                if !self.may_hold_manual(ticket) {
                    self.leave_manual(ticket, local, token, GiveUp::Unconfigured);
                } else if self.cx.unmet(now, ticket, me, Occasion::Held).is_some() {
                    self.leave_manual(ticket, local, token, GiveUp::Unmet);
                } else if let Some((site, _)) = other
                    && self.cx.settings.granted_twice(ticket) == Some(Twice::Fence)
                {
                    self.refuse_callers(local, &CommandRefusal::WentTo(site));
                    self.cx.note(Note::Relinquishing(ticket.clone(), token, GiveUp::GrantedTwice));
                    self.fence_manual(ticket, local, token, FenceReason::Lost, false);
                } else {
                    if let Some(at) = self.cx.ages_at(now, ticket, me, Occasion::Held) {
                        soonest.boot(at);
                    }
                    self.reaffirm(ticket, token);
                    self.start_again(now, ticket, local, soonest);
                }
            }
            Stage::Stopping(_) | Stage::Fencing(..) => {}
        }
    }

    /// Claims the ticket again if this site has outlasted a later holder, or if a claim of a forgotten life has come back.
    fn reaffirm(&mut self, ticket: &TicketName, token: Token) {
        let (claim, own) = (Claim { token, held: true }, self.cx.own_claim_ballot(ticket));
        let claims = self.cx.settings.sites().filter_map(|site| self.cx.claim(ticket, site));
        let outlasted = claims.filter(|other| !other.held).any(|other| other.token > own.token());
        if outlasted || self.cx.claim(ticket, self.cx.me()) != Some(&claim) {
            let ballot = self.cx.next_claim(ticket, token);
            self.cx.say_claim(ticket, ballot, claim);
        }
    }

    /// It is ill: it is started again here.
    pub(in crate::member) fn unhealthy_manual(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
    ) {
        if local.manual.stage == Stage::Held(token) {
            self.cx.note(Note::Unhealthy(ticket.clone(), token));
            local.manual.again = Some(now.boot);
            self.cx.drive_soon(now, ticket);
        }
    }

    /// Nobody else takes what does not start here.
    fn start_again(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        let (Stage::Held(token), Some(at)) = (&local.manual.stage, local.manual.again) else { return };
        if now.boot < at {
            return soonest.boot(at);
        }
        self.cx.note(Note::RestartsHere(ticket.clone(), *token));
        self.cx.order(Order::Stop(ticket.clone(), *token), None);
        (local.manual.stage, local.manual.again) = (Stage::Restarting(*token), None);
    }

    /// Takes up what an earlier process of this site held, or has it fenced.
    fn step_idle_manual(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        if !self.fence_up {
            return; // it will report
        }
        let claim = self.cx.claim(ticket, self.cx.me()).filter(|claim| claim.held).map(|claim| claim.token);
        let (armed, fencing) = local.report.take().map_or((None, None), |report| {
            let FenceReport { armed, fencing, .. } = *report;
            // It may have ended since.
            let open = |token: &Token| local.receipt < Some(*token);
            (armed.map(|(token, _)| token).filter(open), fencing.filter(open))
        });
        let may_hold = claim.is_some() && self.may_hold_manual(ticket);
        // The release of a claim may have been lost with the store, before any other member saw it.
        let again = may_hold && (self.cx.is_claim_of_this_store(ticket) || planted!(LostClaimRevived));
        if let Some(token) = fencing {
            self.fence_manual(ticket, local, token, FenceReason::Lost, again);
        } else if armed.is_some() && armed == claim && may_hold {
            let token = claim.unwrap_or_default();
            self.cx.note(Note::Resumed(ticket.clone(), token));
            self.arm_manual(now, ticket, local, token);
        } else if let Some(token) = armed.or(claim).filter(|token| local.receipt < Some(*token)) {
            self.fence_manual(ticket, local, token, FenceReason::Unknown, again);
        } else if claim.is_some() && !again {
            self.disclaim(now, ticket);
        } else if again {
            // This machine has restarted: meanwhile somebody may have granted it to another site.
            local.manual.stage = self.asking(now, false);
            soonest.boot(now.boot);
        }
    }

    /// The fence daemon says how the ticket stands there.
    pub(in crate::member) fn reconcile_manual(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        let report = local.report.take();
        local.receipt = local.receipt.max(report.as_ref().and_then(|r| r.receipt));
        let armed = report.as_ref().and_then(|r| r.armed).map(|(token, _)| token);
        match local.manual.stage {
            Stage::Idle | Stage::Asking { .. } => local.report = report,
            Stage::Arming(token) | Stage::Held(token)
                if local.receipt < Some(token) && armed == Some(token) =>
            {
                self.arm_manual(now, ticket, local, token);
            }
            Stage::Arming(token) if local.receipt < Some(token) && armed.is_none() => {
                self.arm_manual(now, ticket, local, token);
            }
            Stage::Arming(token) | Stage::Held(token) | Stage::Restarting(token) => {
                self.fence_or_go_on(now, ticket, local, token, true);
            }
            Stage::Stopping(token) => self.fence_or_go_on(now, ticket, local, token, false),
            Stage::Fencing(token, again) => self.fence_or_go_on(now, ticket, local, token, again),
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
            self.fenced_manual(now, ticket, local, again);
        } else {
            self.fence_manual(ticket, local, token, FenceReason::Unknown, again);
        }
    }

    /// What the fence daemon says of a manual ticket.
    pub(in crate::member) fn on_manual_fence(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        event: &FenceEvent,
    ) {
        match (event, &local.manual.stage) {
            (
                FenceEvent::Armed(_, token, deadline) | FenceEvent::Ready(_, token, deadline),
                Stage::Arming(arming),
            ) if token == arming => {
                let (token, deadline) = (*token, *deadline);
                self.cx.note(Note::Held(ticket.clone(), token, deadline));
                if matches!(event, FenceEvent::Armed(..)) {
                    self.cx.order(Order::Start(ticket.clone(), token), Some(deadline));
                }
                local.manual.stage = Stage::Held(token);
                self.answer_callers(local, &Reply::Done(Done::Held(self.cx.me(), token)));
                // Taken up after a restart: another site may have been given it, and have said so before.
                self.cx.drive_soon(now, ticket);
            }
            (FenceEvent::ArmRefused(_, token), Stage::Arming(arming)) if token == arming => {
                let refusal = CommandRefusal::Unwilling(self.cx.me(), Refusal::NoFence);
                self.refuse_callers(local, &refusal);
                self.fence_manual(ticket, local, *token, FenceReason::Unknown, false);
            }
            (FenceEvent::Started(_, token, false), Stage::Held(held)) if token == held => {
                self.cx.note(Note::StartFailed(ticket.clone(), *token));
                local.manual.again = Some(now.boot.plus(START_AGAIN));
                self.cx.drive_soon(now, ticket);
            }
            (FenceEvent::Stopped(_, token, true), Stage::Restarting(stopping)) if token == stopping => {
                self.cx.order(Order::Start(ticket.clone(), *token), None);
                local.manual.stage = Stage::Held(*token);
            }
            (FenceEvent::Stopped(_, token, false), Stage::Restarting(stopping)) if token == stopping => {
                self.fence_manual(ticket, local, *token, FenceReason::Unhealthy, true);
            }
            (FenceEvent::Stopped(_, token, _), Stage::Stopping(stopping)) if token == stopping => {
                self.fence_manual(ticket, local, *token, FenceReason::Release, false);
            }
            (FenceEvent::Receipt(_, token), stage) => {
                local.receipt = local.receipt.max(Some(*token));
                let (of, again) = match stage {
                    Stage::Arming(of) | Stage::Held(of) | Stage::Restarting(of) => (*of, true),
                    Stage::Stopping(of) => (*of, false),
                    Stage::Fencing(of, again) => (*of, *again),
                    Stage::Idle | Stage::Asking { .. } => return,
                };
                if of <= *token {
                    self.cx.note(Note::Fenced(ticket.clone(), of));
                    self.fenced_manual(now, ticket, local, again);
                }
            }
            _ => {}
        }
    }

    /// Claims the ticket under a token above all that this site has heard of.
    fn claim_anew(&mut self, ticket: &TicketName, local: &Local) -> Token {
        let told = if let Stage::Asking { last, .. } = local.manual.stage { last } else { Token(0) };
        let ballot = self.cx.next_claim(ticket, told.max(local.receipt.unwrap_or_default()));
        self.cx.say_claim(ticket, ballot, Claim { token: ballot.token(), held: true });
        ballot.token()
    }

    fn take(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        let token = self.claim_anew(ticket, local);
        self.cx.note(Note::Taken(ticket.clone(), token));
        self.arm_manual(now, ticket, local, token);
    }

    fn arm_manual(&mut self, now: Now, ticket: &TicketName, local: &mut Local, token: Token) {
        local.manual.again = None;
        let deadline = Deadline::after(now, FOR_GOOD);
        self.cx.order(Order::Arm(ticket.clone(), token, deadline), Some(deadline));
        local.manual.stage = Stage::Arming(token);
    }

    fn leave_manual(&mut self, ticket: &TicketName, local: &mut Local, token: Token, why: GiveUp) {
        self.cx.note(Note::Relinquishing(ticket.clone(), token, why));
        self.cx.order(Order::Stop(ticket.clone(), token), None);
        local.manual.stage = Stage::Stopping(token);
    }

    fn fence_manual(
        &mut self,
        ticket: &TicketName,
        local: &mut Local,
        token: Token,
        why: FenceReason,
        again: bool,
    ) {
        self.cx.order(Order::Fence(ticket.clone(), token, why), None);
        local.manual.stage = Stage::Fencing(token, again);
    }

    /// Nothing runs any more.
    fn fenced_manual(&mut self, now: Now, ticket: &TicketName, local: &mut Local, again: bool) {
        local.manual.stage = Stage::Idle;
        if !again {
            self.disclaim(now, ticket);
            let last = self.cx.claim(ticket, self.cx.me()).map_or(Token(0), |claim| claim.token);
            self.answer_callers(local, &Reply::Done(Done::Free(Ownership::released(last))));
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Says that this site does not hold it any more.
    fn disclaim(&mut self, now: Now, ticket: &TicketName) {
        let me = self.cx.me();
        if let Some(claim) = self.cx.claim(ticket, me).copied().filter(|claim| claim.held) {
            let ballot = self.cx.next_claim(ticket, claim.token);
            self.cx.say_claim(ticket, ballot, Claim { held: false, ..claim });
            self.cx.drive_soon(now, ticket);
        }
    }

    fn claims(&self, ticket: &TicketName) -> bool {
        self.cx.claim(ticket, self.cx.me()).is_some_and(|claim| claim.held)
    }

    fn refuse_callers(&mut self, local: &mut Local, refusal: &CommandRefusal) {
        self.answer_callers(local, &Reply::Refused(refusal.clone()));
    }

    fn answer_caller(&mut self, local: &mut Local, (to, nonce, id): Caller, reply: Reply) {
        local.manual.answered = Some((to, id, reply.clone()).into());
        self.cx.reply(to, nonce, Body::Entrusted { id, reply });
    }

    fn answer_callers(&mut self, local: &mut Local, reply: &Reply) {
        for caller in core::mem::take(&mut local.manual.callers) {
            self.answer_caller(local, caller, reply.clone());
        }
    }
}
