//! Confirming wishes by ownership rounds: once one that began after the wish was chosen has chosen something, no older
//! proposal can be chosen any more (docs/dev/protocol.md, "Confirming a command").

use alloc::vec::Vec;

use sitegate_mutant::planted;

use super::Site;
use crate::ids::{Ballot, TicketName};
use crate::key::Key;
use crate::member::round::Aim;
use crate::member::ticket::{Local, Waiter};
use crate::message::Body;
use crate::ownership::{FreeReason, Ownership, Takeover, Tenancy};
use crate::timer::Soonest;
use crate::value::{Intent, Wanted};
use sitegate_types::Now;

impl Site<'_> {
    /// Settles what has to be settled while this site has no tenure of its own. True if that comes before acquiring.
    pub(super) fn step_settle(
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
        let unfinished = self.is_unfinished(ticket) && self.would_hold(now, ticket, local).is_none();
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
            // The holder is asked too and does it now; this site does it if the holder has gone.
            soonest.guard(guard, now);
            return false;
        }
        let timing = self.cx.settings.timing;
        let rank = self.cx.settings.rank(ticket, None, self.cx.me());
        // What nobody asks for waits a while: whoever was at it may still finish, and say so.
        let grace = timing.heartbeat.times(3);
        let asked = local.waiters.iter().map(|w| w.since.boot).min();
        let since = asked.unwrap_or_else(|| local.unsettled.get_or_insert(now).boot.plus(grace));
        let at = since.plus(self.cx.settings.step().times(u64::from(rank)));
        if now.boot < at {
            soonest.boot(at);
            return false;
        }
        if self.is_behind(ticket, rank) {
            // Two rounds at once would split the votes, and after its own there is a holder to ask.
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

    /// Whoever has gone, or has not asked again for longer than it takes to ask every site in turn, waits for nothing.
    fn dismiss_waiters(&self, now: Now, local: &mut Local) {
        let patience = self.cx.asks_again().times(2 * self.cx.settings.sites().count() as u64);
        local.waiters.retain(|waiter| {
            let asks = now.since_at_most(waiter.heard) < patience || planted!(WaitersForEver);
            asks && self.cx.peers.is_current(waiter.to, waiter.nonce)
        });
    }

    /// A revoked ticket of a site that has gone, or of this one, which will not take it up again; or of a site that may not
    /// know of its tenure, and will once that is chosen for certain.
    fn is_abandoned(&self, ticket: &TicketName) -> bool {
        let revoked = self.cx.intent(ticket).is_some_and(|intent| intent.wanted == Wanted::Revoked);
        let unsure = !self.cx.is_chosen(&Key::Ownership(ticket.clone()));
        let held = self.cx.ownership(ticket).held();
        revoked && held.is_some_and(|t| unsure || self.may_write_off(ticket, t))
    }

    /// A release of an earlier process of this site that may never have been chosen.
    fn is_unfinished(&self, ticket: &TicketName) -> bool {
        let key = Key::Ownership(ticket.clone());
        let own = self.cx.memory.accepted(&key).is_some_and(|a| a.ballot.is_of(self.cx.me()));
        own && self.cx.ownership(ticket).held().is_none() && !self.cx.is_chosen(&key)
    }

    fn is_attested(&self, ticket: &TicketName) -> bool {
        let token = self.cx.ownership(ticket).token();
        self.cx.intent(ticket).is_some_and(|intent| intent.attests(token))
    }

    /// Whether a revoked ticket of a site that has gone may be written off without its receipt.
    fn may_write_off(&self, ticket: &TicketName, tenancy: &Tenancy) -> bool {
        tenancy.site == self.cx.me()
            || tenancy.takeover == Takeover::Timed
            || self.cx.intent(ticket).is_some_and(|intent| intent.attests(tenancy.token))
    }

    /// What a settling round chooses: what it finds, but a revoked ticket whose holder has gone is freed.
    pub(super) fn settlement(&self, local: &Local, found: Ownership, intent: &Intent) -> Ownership {
        let Some(tenancy) = found.held() else { return found };
        let free = |proof| Ownership::Free {
            last_token: tenancy.token,
            proof,
            takeovers: tenancy.takeovers.under(intent.version),
        };
        if intent.wanted != Wanted::Revoked {
            return found;
        }
        if tenancy.site == self.cx.me() {
            if planted!(WritesOffOwn) {
                return free(FreeReason::Waited);
            }
            if local.never_armed == Some(tenancy.token) {
                return free(FreeReason::Never);
            }
            let receipt = local.receipt >= Some(tenancy.token);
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

    /// A round that began at `began` has chosen `ownership`: those who asked before it began have their answer.
    pub(super) fn answer_waiters(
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
