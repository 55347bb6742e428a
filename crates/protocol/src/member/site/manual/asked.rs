//! Who may take a manual ticket: an administrator says so, and the other sites say that they do not hold it.

use sitegate_mutant::planted;

use super::Site;
use crate::attributes::Occasion;
use crate::command::{CommandRefusal, Done, Errand, Reply};
use crate::ids::{MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::member::manual::{Caller, Stage};
use crate::member::ticket::{Local, Readiness, State};
use crate::message::{Body, RequestId};
use crate::note::GiveUp;
use crate::ownership::Ownership;
use crate::refusal::Refusal;
use crate::timer::Soonest;
use crate::value::Claim;
use sitegate_types::{Boot, Now};

impl Site<'_> {
    /// An administrator wants something of this site. The same errand may come again.
    pub(in crate::member) fn entrusted(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        caller: Caller,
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
        if turn != Some(current) && !planted!(LateErrandDone) {
            return self.cx.reply(from, nonce, Body::Turn { id, turn: current });
        }
        local.manual.turn = None;
        match errand {
            Errand::Offer => {
                let refusal = self.refusal_of_manual(now, ticket, local);
                self.answer_caller(local, caller, refusal.map_or(Reply::Done(Done::Wish), Reply::Refused));
            }
            Errand::Take => self.grant_manual(now, ticket, local, caller, false),
            Errand::TakeUnasked => self.grant_manual(now, ticket, local, caller, true),
            Errand::GiveUp => self.revoke_manual(now, ticket, local, caller),
        }
    }

    /// Takes the ticket, after the others have been asked, or without.
    fn grant_manual(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        caller: Caller,
        unasked: bool,
    ) {
        let me = self.cx.me();
        let refusal = self.refusal_of_manual(now, ticket, local);
        let holder = || self.cx.claimants(ticket).find(|(site, _)| *site != me).map(|(site, _)| site);
        let elsewhere = || holder().filter(|_| !unasked).map(CommandRefusal::ClaimedBy);
        if let Some(refusal) = refusal.or_else(elsewhere) {
            return self.answer_caller(local, caller, Reply::Refused(refusal));
        }
        let manual = &mut local.manual;
        match manual.stage {
            Stage::Held(token) | Stage::Restarting(token) => {
                self.answer_caller(local, caller, Reply::Done(Done::Held(me, token)));
            }
            Stage::Stopping(_) | Stage::Fencing(..) => {
                self.answer_caller(local, caller, Reply::Refused(CommandRefusal::Busy));
            }
            Stage::Arming(_) => manual.callers.push(caller),
            Stage::Idle | Stage::Asking { .. } => {
                manual.callers.push(caller);
                let unasked = unasked || planted!(OthersNotAsked);
                if unasked || manual.stage == Stage::Idle {
                    manual.stage = self.asking(now, unasked);
                }
                self.cx.drive_soon(now, ticket);
            }
        }
    }

    /// Why this site would not take it.
    fn refusal_of_manual(&self, now: Now, ticket: &TicketName, local: &Local) -> Option<CommandRefusal> {
        let me = self.cx.me();
        if let Some(why) = self.cx.refusal(ticket, local, self.fence_up) {
            return Some(CommandRefusal::Unwilling(me, why));
        }
        if local.state != State::Idle {
            return Some(CommandRefusal::Busy); // it is given up as a ticket of another kind
        }
        let (prerequisite, found) = self.cx.unmet(now, ticket, me, Occasion::Granted)?;
        Some(CommandRefusal::Unmet(me, prerequisite.clone(), found.cloned()))
    }

    /// Gives the ticket up.
    fn revoke_manual(&mut self, now: Now, ticket: &TicketName, local: &mut Local, caller: Caller) {
        let me = self.cx.me();
        match local.manual.stage {
            Stage::Arming(token) | Stage::Held(token) | Stage::Restarting(token) => {
                self.refuse_callers(local, &CommandRefusal::Overruled);
                self.leave_manual(ticket, local, token, GiveUp::Revoked);
            }
            Stage::Fencing(token, _) => local.manual.stage = Stage::Fencing(token, false),
            Stage::Stopping(_) => {}
            Stage::Idle | Stage::Asking { .. } => {
                self.refuse_callers(local, &CommandRefusal::Overruled);
                local.manual.stage = Stage::Idle;
                let holder = self.cx.claimants(ticket).find(|(site, _)| *site != me).map(|(site, _)| site);
                let reply = match self.cx.claim(ticket, me).filter(|claim| claim.held) {
                    // Lost with this machine, and not taken up again so far.
                    Some(claim) if self.fence_up && self.is_idle(local) => {
                        Reply::Done(Done::Free(Ownership::released(claim.token)))
                    }
                    Some(_) => Reply::Refused(CommandRefusal::Unwilling(me, Refusal::NoFence)),
                    // Something may run here all the same: a lease from before the ticket was manual, or what a lost disk held.
                    None if !self.fence_up => Reply::Refused(CommandRefusal::Unwilling(me, Refusal::NoFence)),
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

    /// Whether nothing of the ticket runs here: its fence daemon has said so, and nothing has begun since.
    fn is_idle(&self, local: &Local) -> bool {
        local.report.is_none() && local.state == State::Idle && local.manual.stage == Stage::Idle
    }

    pub(super) fn asking(&mut self, now: Now, unasked: bool) -> Stage {
        let me = self.cx.me();
        let open = self.cx.settings.sites().filter(|site| !unasked && *site != me).collect();
        let (id, since) = (self.cx.request_id(), now.boot);
        Stage::Asking { id, unasked, open, last: Token(0), since, asked: Boot(0), tentative: false }
    }

    /// Claims the ticket and asks again. The claim goes with the question, so no site can later treat the ticket as a free, leased one.
    fn announce_claim(&mut self, now: Now, ticket: &TicketName, local: &mut Local) {
        self.claim_anew(ticket, local);
        local.manual.stage = self.asking(now, false);
        if let Stage::Asking { tentative, .. } = &mut local.manual.stage {
            *tentative = true;
        }
    }

    /// Refuses the callers and stops asking.
    fn stop_asking(&mut self, now: Now, ticket: &TicketName, local: &mut Local, why: &CommandRefusal) {
        self.refuse_callers(local, why);
        if let Stage::Asking { tentative: true, .. } = core::mem::take(&mut local.manual.stage) {
            self.disclaim(now, ticket);
        }
    }

    pub(super) fn step_asking(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        soonest: &mut Soonest,
    ) {
        let Stage::Asking { id, open, since, asked, .. } = &mut local.manual.stage else { return };
        let pause = self.cx.asks_again();
        let Some(&first) = open.first() else {
            return self.take_if_ready(now, ticket, local, soonest);
        };
        if asked.0 > 0 && now.boot < asked.plus(pause) {
            return soonest.boot(asked.plus(pause));
        }
        // A site that takes up its own again asks for as long as it takes: nobody waits for that.
        if !local.manual.callers.is_empty() && now.boot >= since.plus(pause.times(2)) {
            self.stop_asking(now, ticket, local, &CommandRefusal::Unanswered(first));
            return soonest.boot(now.boot.plus(pause));
        }
        *asked = now.boot;
        if self.claims(ticket) {
            self.cx.announce(&Key::Claim(ticket.clone(), self.cx.me()));
        }
        let body = Body::Settle { ticket: ticket.clone(), id: *id };
        open.iter().for_each(|site| self.cx.send(*site, body.clone()));
        soonest.boot(now.boot.plus(pause));
    }

    fn take_if_ready(&mut self, now: Now, ticket: &TicketName, local: &mut Local, soonest: &mut Soonest) {
        let me = self.cx.me();
        let other = self.cx.claimants(ticket).find(|(site, _)| *site != me).map(|(site, _)| site);
        let asks = matches!(local.manual.stage, Stage::Asking { unasked: false, .. });
        if let Some(other) = other.filter(|_| asks) {
            // It was granted there meanwhile, by somebody who did not ask.
            self.stop_asking(now, ticket, local, &CommandRefusal::ClaimedBy(other));
            if self.claims(ticket) {
                local.manual.stage = self.asking(now, false);
            }
            return soonest.boot(now.boot.plus(self.cx.asks_again()));
        }
        if !self.cx.lets_acquire(me) && !self.claims(ticket) {
            self.stop_asking(now, ticket, local, &CommandRefusal::Unwilling(me, Refusal::Standby));
        } else if !self.is_ready(now, ticket, local, soonest) {
            if matches!(local.readiness, Readiness::Failed(_)) && !local.manual.callers.is_empty() {
                self.stop_asking(now, ticket, local, &CommandRefusal::Unwilling(me, Refusal::CheckFailed));
            }
        } else if asks && !self.claims(ticket) && !planted!(ClaimNotAnnounced) {
            self.announce_claim(now, ticket, local);
            soonest.boot(now.boot);
        } else {
            local.readiness = Readiness::Unknown;
            self.take(now, ticket, local);
        }
    }

    /// Another site would take the ticket, and asks whether this one holds it. Of two that ask each other the one with the lower number
    /// goes on.
    pub(in crate::member) fn answer_manual(
        &mut self,
        from: MemberId,
        nonce: Nonce,
        ticket: &TicketName,
        local: &mut Local,
        id: RequestId,
    ) {
        let me = self.cx.me();
        let yields = matches!(local.manual.stage, Stage::Asking { .. }) && !self.claims(ticket) && from < me;
        if yields {
            self.refuse_callers(local, &CommandRefusal::WentTo(from));
            local.manual.stage = Stage::Idle;
        }
        let last = self.cx.claim(ticket, me).map_or(Token(0), |claim| claim.token);
        if !self.fence_up && !self.claims(ticket) {
            return; // whether anything of it runs here is not known
        }
        let is_free = self.is_idle(local) && !self.claims(ticket);
        let ownership = if is_free {
            Ownership::released(last)
        } else {
            Ownership::Held(Claim { token: last, held: true }.tenancy(me))
        };
        self.cx.reply(from, nonce, Body::Settled { ticket: ticket.clone(), id, ownership, intent: None });
    }

    /// Another site has said whether it holds the ticket. It `is_leased` there if that site answered with an intent.
    #[expect(clippy::too_many_arguments, reason = "they are the message")]
    pub(in crate::member) fn told_manual(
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
        let Stage::Asking { id, open, last, tentative, .. } = &mut local.manual.stage else { return false };
        if *id != request && !planted!(LateAnswerTaken) {
            return false;
        }
        *last = ownership.token().max(*last);
        match ownership.held().map(|tenancy| tenancy.token) {
            // The ticket was forced away from this site and revoked since. Its data may be stale: only a new grant starts it here.
            None if claim.is_some()
                && local.manual.callers.is_empty()
                && ownership.token() > self.cx.own_claim_ballot(ticket).token()
                && !planted!(SupersededClaimResumed) =>
            {
                local.manual.stage = Stage::Idle;
                self.disclaim(now, ticket);
            }
            // A majority may have revoked the ticket since this site was told to take it.
            None if is_leased && !planted!(TakenBesideMajority) => {
                self.stop_asking(now, ticket, local, &CommandRefusal::NotManual);
                self.disclaim(now, ticket);
            }
            None => {
                open.remove(&from);
            }
            // Both have held it at once, and this site later: the other gives it up, or people say which.
            Some(theirs) if claim > Some(theirs) && !*tentative => return true,
            Some(_) => {
                self.refuse_callers(local, &CommandRefusal::ClaimedBy(from));
                local.manual.stage = Stage::Idle;
                self.disclaim(now, ticket);
            }
        }
        self.cx.drive_soon(now, ticket);
        true
    }
}
