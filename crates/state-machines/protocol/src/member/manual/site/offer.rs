//! A site's answer to the offer with which a move begins. The holder stops because of a yes, so the site first
//! tests whatever it would need to take the ticket.

use core::task::Poll;

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now};

use super::ManualSite;
use crate::command::{CommandRefusal, Done, Reply};
use crate::ids::TicketName;
use crate::member::leases::readiness;
use crate::member::leases::ticket::{Local, Readiness};
use crate::member::manual::state::{ManualStage, Requester};
use crate::message::RequestId;
use crate::refusal::TicketRefusal;
use crate::timer::Soonest;

/// How many offers may wait per ticket, and how many displaced turns are kept.
const OFFERS_MAX: usize = 32;

impl ManualSite<'_> {
    /// Handles an offer, which may be a repeat.
    pub(super) fn on_offer(&mut self, now: Now, ticket: &TicketName, local: &mut Local, caller: Requester) {
        if local.manual.offers.iter().all(|(known, _)| *known != caller) {
            if local.manual.offers.len() >= OFFERS_MAX {
                return self.answer_caller(local, caller, Reply::Refused(CommandRefusal::Busy));
            }
            // A new check would interrupt a grant that is under way.
            if local.manual.stage == ManualStage::Idle {
                readiness::forget_old_pass(now, local);
            }
            local.manual.offers.push((caller, now.boot));
        }
        self.answer_offers(now, ticket, local, &mut Soonest::default());
        self.cx.drive_soon(now, ticket);
    }

    /// Answers the offers that can be decided. Only a yes starts a new turn.
    pub(super) fn answer_offers(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        soonest: &mut Soonest,
    ) {
        for (caller, since) in core::mem::take(&mut local.manual.offers) {
            match self.would_take(now, ticket, local, since, soonest) {
                Poll::Pending => local.manual.offers.push((caller, since)),
                Poll::Ready(Err(why)) => self.answer_caller(local, caller, Reply::Refused(why)),
                Poll::Ready(Ok(())) => {
                    if let Some(turn) = local.manual.turn.take() {
                        local.manual.displaced.insert(0, (turn, false));
                        local.manual.displaced.truncate(OFFERS_MAX);
                    }
                    self.answer_caller(local, caller, Reply::Done(Done::DesiredState));
                }
            }
        }
    }

    /// Whether a grant still counts although `turn` has ended. A later move that ended it may never go ahead,
    /// while the earlier one has stopped the holder. So the later move has until the grant is repeated.
    pub(super) fn outlasts_offers(
        &self,
        ticket: &TicketName,
        local: &mut Local,
        turn: RequestId,
    ) -> Poll<bool> {
        match local.manual.displaced.iter_mut().find(|(displaced, _)| *displaced == turn) {
            None => Poll::Ready(false),
            Some((_, true)) => Poll::Ready(self.cx.claimants(ticket).next().is_none()),
            Some((_, is_deferred)) => {
                *is_deferred = true;
                Poll::Pending
            }
        }
    }

    /// Whether this site would take the ticket that it was offered at `since`.
    fn would_take(
        &mut self,
        now: Now,
        ticket: &TicketName,
        local: &mut Local,
        since: Boot,
        soonest: &mut Soonest,
    ) -> Poll<Result<(), CommandRefusal>> {
        let me = self.cx.me();
        let refused = |why| Poll::Ready(Err(why));
        // These two come first, because they also keep every other site from taking the ticket.
        if !self.fence_up {
            return refused(CommandRefusal::Unwilling(me, TicketRefusal::NoFence));
        }
        if matches!(local.manual.stage, ManualStage::Stopping(_) | ManualStage::Fencing(..)) {
            return refused(CommandRefusal::Busy);
        }
        if let Some(why) = self.refusal(now, ticket, local).or_else(|| self.lost_host(ticket)) {
            return refused(why);
        }
        let is_holder = !matches!(local.manual.stage, ManualStage::Idle | ManualStage::Asking { .. });
        if is_holder || planted!(OfferNotChecked) {
            return Poll::Ready(Ok(()));
        }
        if !readiness::is_ready(self.cx, now, ticket, local, soonest) {
            return match local.readiness {
                Readiness::Failed(_) => refused(CommandRefusal::Unwilling(me, TicketRefusal::CheckFailed)),
                _ => Poll::Pending,
            };
        }
        // This site will have to ask each of the others. A link that has just healed gets time to show that.
        let patience = self.cx.support_within();
        match self.cx.settings.sites().find(|site| self.cx.is_unheard(now, *site, patience)) {
            None => Poll::Ready(Ok(())),
            Some(site) if now.boot >= since.plus(patience) => refused(CommandRefusal::Unreachable(site)),
            Some(_) => {
                soonest.boot(now.boot.plus(self.cx.settings.timing.retry()));
                Poll::Pending
            }
        }
    }
}
