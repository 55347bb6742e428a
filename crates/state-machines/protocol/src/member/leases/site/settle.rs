//! Ownership rounds that confirm commands. Once a round that began after an intent was chosen has chosen a
//! value, no older proposal can be chosen (docs/dev/protocol.md, "Confirming a command").

use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_types::Now;

use super::Site;
use crate::ids::{Ballot, TicketName};
use crate::key::Key;
use crate::member::consensus::round::Aim;
use crate::member::leases::ticket::{Local, Waiter};
use crate::message::Body;
use crate::ownership::{FreeReason, Ownership, Takeover, Tenancy};
use crate::timer::Soonest;
use crate::value::Intent;

impl Site<'_> {
    /// Runs any confirming round that is due while this site has no lease. Returns whether that takes
    /// precedence over acquiring.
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
        let is_unused = local.never_armed.is_some()
            && local.never_armed == self.own_tenure(ticket)
            && !planted!(UnusedProposalKept);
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
        // A round that no command has requested waits a while, since the original proposer may still finish
        // and announce its value.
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

    /// A fence daemon keeps its receipts when the formation is set up again, and refuses smaller tokens. One
    /// round above the receipt makes every later token larger, at whichever site. True while that round is
    /// due.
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
        let revoked = self.cx.intent(ticket).is_some_and(|intent| intent.wanted.forbids_leases());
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
    pub(super) fn settlement(
        &self,
        ticket: &TicketName,
        local: &Local,
        found: Ownership,
        intent: &Intent,
    ) -> Ownership {
        let Some(tenancy) = found.held() else { return found };
        let free = |proof| Ownership::Free {
            last_token: tenancy.token,
            proof,
            takeovers: tenancy.takeovers.under(intent.version),
        };
        let is_revoked = intent.wanted.forbids_leases();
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
            let ticket = ticket.clone();
            let ownership = ownership.clone();
            let body = Body::Settled { ticket, id: waiter.id, ownership, intent };
            self.cx.reply(waiter.to, waiter.nonce, body);
        }
    }
}
