//! Drives the state machines of this site's leased tickets.

use alloc::sync::Arc;

use sitegate_types::Now;

use crate::event::{CheckId, CheckResult};
use crate::ids::{Ballot, MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::member::Member;
use crate::member::consensus::round::Aim;
use crate::member::consensus::votes::Votes;
use crate::member::leases::related::Related;
use crate::member::leases::renewer::Renewer;
use crate::member::leases::silence::{self};
use crate::member::leases::site::Site;
use crate::member::leases::tenure::Failure;
use crate::member::leases::ticket::{Local, Locals, Readiness, State, Waiter};
use crate::member::manual::claims;
use crate::member::manual::site::ManualSite;
use crate::message::{Body, RequestId};
use crate::note::Note;
use crate::ownership::Ownership;
use crate::refusal::TicketRefusal;
use crate::review::Reviews;
use crate::settings::SLICE;
use crate::timer::Timer;

/// How many `Settle` requests may wait per ticket. One per member and command is enough.
const WAITERS_MAX: usize = 64;

/// How many `Willing` requests may wait for one check. One per member is enough.
const ASKERS_MAX: usize = 32;

impl Member {
    /// Borrows this site's logic and its tickets. The result lacks the state of related tickets, so it may
    /// only record events, not decide.
    pub(super) fn site(&mut self) -> (Site<'_>, &mut Locals) {
        let site = Site {
            cx: &mut self.cx,
            acceptor: &self.acceptor,
            proposer: &mut self.proposer,
            heartbeats: &self.heartbeats,
            fence_up: self.fence.is_up(),
            related: Related::NONE,
        };
        (site, &mut self.tickets)
    }

    /// Borrows this site's logic for deciding about `ticket`, and its local state for that ticket.
    fn site_of(&mut self, now: Now, ticket: &TicketName) -> (Site<'_>, &mut Local) {
        let related = Related::of(&self.cx, &mut self.tickets, now, ticket);
        let (site, tickets) = self.site();
        (Site { related, ..site }, tickets.or_default(ticket))
    }

    /// Borrows this site's logic for manual tickets, and its tickets.
    pub(super) fn manual_site(&mut self) -> (ManualSite<'_>, &mut Locals) {
        let site =
            ManualSite { cx: &mut self.cx, proposer: &mut self.proposer, fence_up: self.fence.is_up() };
        (site, &mut self.tickets)
    }

    /// Borrows the parts that renew this site's leases.
    pub(crate) fn renewer(&mut self) -> Renewer<'_> {
        Renewer {
            cx: &mut self.cx,
            tickets: &mut self.tickets,
            fence: &mut self.fence,
            heartbeats: &mut self.heartbeats,
            proposer: &self.proposer,
        }
    }

    pub(crate) fn on_departing(&mut self, now: Now, departing: bool) {
        if core::mem::replace(&mut self.cx.departing, departing) != departing {
            self.drive_all(now);
        }
    }

    pub(crate) fn on_reviewed(&mut self, now: Now, reviews: &Arc<Reviews>) {
        let before = core::mem::replace(&mut self.cx.reviews, Arc::clone(reviews));
        if (before.cannot_arm, before.is_reset_due) != (reviews.cannot_arm, reviews.is_reset_due) {
            return self.cx.drive_all_soon(now);
        }
        for ticket in before.tickets.keys().chain(reviews.tickets.keys()) {
            if before.of(ticket) != reviews.of(ticket) && self.cx.knows_ticket(ticket) {
                self.cx.drive_soon(now, ticket);
            }
        }
    }

    pub(crate) fn drive_all(&mut self, now: Now) {
        self.drive_each(now, &self.cx.known_tickets());
    }

    /// Drives `tickets`. If there are more than one slice, they are left to the timers, which run a slice at
    /// a time.
    fn drive_each(&mut self, now: Now, tickets: &[TicketName]) {
        for ticket in tickets {
            if tickets.len() <= SLICE || !self.can_wait(ticket) {
                self.drive(now, ticket);
            } else {
                self.cx.drive_soon(now, ticket);
            }
        }
    }

    /// Whether driving `ticket` may be deferred. It may not if a command or vote could begin a lease before
    /// the fence daemon's report is processed.
    fn can_wait(&self, ticket: &TicketName) -> bool {
        let local = self.tickets.get(ticket);
        let is_reported = local.is_some_and(|local| local.report.is_some());
        !(claims::is_manual_here(&self.cx, ticket, local)
            || (is_reported && self.proposer.round_for(ticket).is_some()))
    }

    /// Takes every action that is due for `ticket`, and sets its next timer. Idempotent.
    pub(crate) fn drive(&mut self, now: Now, ticket: &TicketName) {
        if !self.cx.votes() || !self.cx.is_site() {
            return;
        }
        let soonest = if claims::is_manual_here(&self.cx, ticket, self.tickets.get(ticket)) {
            let (mut site, tickets) = self.manual_site();
            site.step(now, ticket, tickets.or_default(ticket))
        } else {
            let (mut site, local) = self.site_of(now, ticket);
            let mut soonest = site.step(now, ticket, local);
            let related = site.related;
            related.follow_up(&mut self.cx, &mut self.tickets, now, ticket, &mut soonest);
            soonest
        };
        self.cx.timers.set(Timer::Ticket(ticket.clone()), soonest.timeouts);
        self.silences.watch(&mut self.cx, &self.acceptor, ticket, soonest.silence);
    }

    /// Drives the tickets that waited for `site` to be silent this long.
    pub(crate) fn on_silence_timer(&mut self, now: Now, site: MemberId) {
        let silent = now.boot.since(silence::last_heartbeat(&self.acceptor, site));
        let due = self.silences.take_due(site, silent);
        self.drive_each(now, &due);
        self.silences.set_timer(&mut self.cx, &self.acceptor, site);
    }

    pub(crate) fn on_unhealthy(&mut self, now: Now, ticket: &TicketName, token: Token, failure: Failure) {
        let (mut site, tickets) = self.manual_site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.on_unhealthy(now, ticket, local, token);
        }
        let (mut site, tickets) = self.site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.on_unhealthy(now, ticket, local, token, failure);
        }
    }

    pub(crate) fn on_checked(&mut self, now: Now, ticket: &TicketName, check: CheckId, result: CheckResult) {
        let Some(local) = self.tickets.get_mut(ticket) else { return };
        if local.readiness != Readiness::Checking(check) {
            return;
        }
        local.readiness = match result {
            CheckResult::Passed => Readiness::Passed(now),
            CheckResult::Failed => Readiness::Failed(now),
        };
        if result == CheckResult::Failed {
            self.cx.note(Note::CheckFailed(ticket.clone()));
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Handles an ownership value that this site's own round has chosen.
    pub(super) fn ownership_chosen(
        &mut self,
        now: Now,
        ticket: &TicketName,
        ballot: Ballot,
        aim: Aim,
        ownership: &Ownership,
        votes: Votes,
    ) {
        let (mut site, local) = self.site_of(now, ticket);
        site.on_chosen(now, ticket, local, ballot, aim, ownership, votes);
        if aim == Aim::Resume {
            self.heartbeats.hasten(&mut self.cx, ownership.held().map(|tenancy| tenancy.expire));
        }
        if self.tickets.get(ticket).is_some_and(|local| matches!(local.state, State::Arming(_))) {
            return self.drive(now, ticket); // everything else waits for the fence daemon
        }
        self.announce_tenure(ticket);
        self.renewer().extend_ticket(now, ticket);
        self.cx.drive_soon(now, ticket);
    }

    /// Handles the end of an ownership round that chose nothing.
    pub(super) fn ownership_round_ended(&mut self, now: Now, ticket: &TicketName) {
        if let Some(tenure) = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut()) {
            tenure.interrupt();
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Queues a request for an ownership round that begins after now.
    pub(super) fn on_settle(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        ticket: &TicketName,
        id: RequestId,
    ) {
        if !self.cx.is_site() || !self.cx.knows_ticket(ticket) {
            return;
        }
        if self.answer_manual(from, nonce, ticket, id) {
            return;
        }
        let after = self.proposer.round_for(ticket).map_or(Ballot::ZERO, |round| round.ballot);
        let waiters = &mut self.tickets.or_default(ticket).waiters;
        if let Some(known) = waiters.iter_mut().find(|w| w.id == id && w.to == from) {
            known.heard = now;
        } else if waiters.len() < WAITERS_MAX {
            waiters.push(Waiter { to: from, nonce, id, since: now, heard: now, after });
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Queues another member's question whether this site would take the ticket. A yes needs a passed check.
    pub(super) fn on_willing(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        ticket: &TicketName,
        id: RequestId,
    ) {
        if !self.cx.is_site() || !self.cx.knows_ticket(ticket) {
            let refusal = Some(TicketRefusal::NotConfigured);
            return self.cx.reply(from, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal });
        }
        let askers = &mut self.tickets.or_default(ticket).askers;
        askers.retain(|(asker, ..)| *asker != from);
        if askers.len() < ASKERS_MAX {
            askers.push((from, nonce, id));
        }
        self.cx.drive_soon(now, ticket);
    }

    /// Handles a site's answer to `Willing`. The question came from an unhealthy holder, a failback, or a
    /// command.
    pub(super) fn on_willingness(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: &TicketName,
        request: RequestId,
        refusal: Option<TicketRefusal>,
    ) {
        let (mut site, tickets) = self.site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.on_successor(now, ticket, local, from, request, refusal);
        }
        let leader = self.cx.settings.dependencies.head(ticket).clone();
        if let Some(Local { poll: Some(poll), state, .. }) = self.tickets.get_mut(&leader)
            && poll.record((from, request), (ticket, &leader), refusal)
        {
            self.cx.drive_soon(now, &leader);
            if let Some(tenure) =
                state.tenure().filter(|it| it.failback == Some(request) && poll.has_agreed(from))
            {
                let aim = Aim::Failback(from, tenure.terms.token);
                self.proposer.begin(&mut self.cx, now, &Key::Intent(leader), 0, aim);
            }
        }
        if let Some(id) = self.commands.on_willingness(&mut self.cx, from, ticket, request, refusal) {
            self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id);
        }
    }
}
