//! What happens to this site's tickets, handed to whom it concerns: [`Site`] does the rest.

use sitegate_mutant::planted;

use super::Member;
use super::locals::Locals;
use super::round::Aim;
use super::site::Site;
use super::ticket::{Readiness, State, Waiter};
use super::votes::Votes;
use crate::event::{CheckId, CheckResult};
use crate::ids::{Ballot, MemberId, Nonce, TicketName, Token};
use crate::key::Key;
use crate::message::{Body, RequestId};
use crate::note::Note;
use crate::ownership::Ownership;
use crate::refusal::Refusal;
use crate::settings::SLICE;
use crate::timer::Timer;
use sitegate_types::{Boot, Now, Span};

/// Requests of one ticket that wait here; one a member and command is enough.
const WAITERS_MAX: usize = 64;
/// Questions that wait for one check; one a member is enough.
const ASKERS_MAX: usize = 32;

impl Member {
    pub(super) fn on_departing(&mut self, now: Now, departing: bool) {
        if core::mem::replace(&mut self.cx.departing, departing) != departing {
            self.drive_all(now);
        }
    }

    /// This site, and the tickets that it may look at one at a time.
    pub(super) fn site(&mut self) -> (Site<'_>, &mut Locals) {
        let site = Site {
            cx: &mut self.cx,
            acceptor: &self.acceptor,
            proposer: &mut self.proposer,
            pulse: &self.pulse,
            fence_up: self.fence.is_up(),
        };
        (site, &mut self.tickets)
    }

    pub(super) fn drive_all(&mut self, now: Now) {
        self.drive_each(now, &self.cx.known_tickets());
    }

    /// More than a slice are left to the timers, which run a slice at a time.
    fn drive_each(&mut self, now: Now, tickets: &[TicketName]) {
        for ticket in tickets {
            if tickets.len() <= SLICE || !self.can_wait(ticket) {
                self.drive(now, ticket);
            } else {
                self.cx.drive_soon(now, ticket);
            }
        }
    }

    /// Not where a command or a vote could begin a tenure before what the fence daemon has reported is taken up.
    fn can_wait(&mut self, ticket: &TicketName) -> bool {
        let (site, tickets) = self.site();
        let local = tickets.get(ticket);
        let is_reported = local.is_some_and(|local| local.report.is_some());
        !(site.goes_by_people(ticket, local) || (is_reported && site.proposer.round_for(ticket).is_some()))
    }

    /// Does whatever is to be done about `ticket` now, and sets the timer for the next look. Idempotent.
    pub(super) fn drive(&mut self, now: Now, ticket: &TicketName) {
        if !self.cx.votes() || !self.cx.is_site() {
            return;
        }
        let (mut site, tickets) = self.site();
        let soonest = site.step(now, ticket, tickets.or_default(ticket));
        self.cx.timers.set(Timer::Ticket(ticket.clone()), soonest.timeouts);
        self.await_silence(ticket, soonest.silence);
    }

    // Tickets whose holder is to fall silent first.

    /// Has `ticket` looked at after that much silence.
    fn await_silence(&mut self, ticket: &TicketName, silence: Option<(MemberId, Span)>) {
        if let Some(site) = self.silences.set(ticket, silence) {
            self.set_silence_timer(site);
        }
    }

    /// A site may have been silent for long: whatever waits for that is looked at.
    pub(super) fn on_silence_timer(&mut self, now: Now, site: MemberId) {
        let silent = now.boot.since(self.heard(site));
        let due = self.silences.take_due(site, silent);
        self.drive_each(now, &due);
        self.set_silence_timer(site);
    }

    /// Looks again at tickets that the heartbeats of their holder renew no more.
    pub(super) fn look_at_unsupported(&mut self, now: Now) {
        for ticket in self.acceptor.take_unsupported() {
            if !planted!(SilenceOfFormerHolder) && self.silences.remove(&ticket) {
                self.cx.drive_soon(now, &ticket);
            }
        }
    }

    fn set_silence_timer(&mut self, site: MemberId) {
        let timer = Timer::Silence(site);
        match self.silences.first(site) {
            Some(span) => self.cx.timers.set_boot(timer, self.heard(site).plus(span)),
            None => self.cx.timers.cancel(&timer),
        }
    }

    /// When the last heartbeat of `site` arrived that renews anything; long ago if none does.
    fn heard(&self, site: MemberId) -> Boot {
        self.acceptor.support().heartbeat_of(site).map_or(Boot(0), |heard| heard.boot)
    }

    // Health and readiness.

    pub(super) fn on_unhealthy(&mut self, now: Now, ticket: &TicketName, token: Token) {
        let (mut site, tickets) = self.site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.unhealthy_manual(now, ticket, local, token);
            site.on_unhealthy(now, ticket, local, token, false);
        }
    }

    pub(super) fn on_checked(&mut self, now: Now, ticket: &TicketName, check: CheckId, result: CheckResult) {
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

    // What rounds of this site come to.

    /// Ownership is chosen by a round of this site.
    pub(super) fn ownership_chosen(
        &mut self,
        now: Now,
        ticket: &TicketName,
        ballot: Ballot,
        aim: Aim,
        ownership: &Ownership,
        votes: Votes,
    ) {
        let (mut site, tickets) = self.site();
        site.on_chosen(now, ticket, tickets.or_default(ticket), ballot, aim, ownership, votes);
        if aim == Aim::Resume {
            self.pulse.hasten(&mut self.cx, ownership.held().map(|tenancy| tenancy.expire));
        }
        if self.tickets.get(ticket).is_some_and(|local| matches!(local.state, State::Arming(_))) {
            return self.drive(now, ticket); // all else waits for the fence daemon
        }
        self.announce_tenure(ticket);
        self.extend_ticket(now, ticket);
        self.cx.drive_soon(now, ticket);
    }

    /// A round about ownership has ended without a choice.
    pub(super) fn ownership_round_ended(&mut self, now: Now, ticket: &TicketName) {
        if let Some(tenure) = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut()) {
            tenure.interrupt();
        }
        self.cx.drive_soon(now, ticket);
    }

    /// A vote for a proposal that was chosen without it: more support.
    pub(super) fn late_vote(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        key: &Key,
        ballot: Ballot,
        attempt: u32,
    ) {
        let Key::Ownership(ticket) = key else { return };
        let tenure = self.tickets.get_mut(ticket).and_then(|local| local.state.tenure_mut());
        if let Some(tenure) = tenure.filter(|tenure| tenure.ballot == ballot) {
            if let Some(votes) = &mut tenure.votes {
                votes.count(from, nonce, attempt);
            }
            self.extend_ticket(now, ticket);
        }
    }

    // What other members want to know of this site.

    /// Somebody waits for an ownership round that begins after now.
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

    /// Another member wants to know whether this site would take the ticket: its check must pass.
    pub(super) fn on_willing(
        &mut self,
        now: Now,
        from: MemberId,
        nonce: Nonce,
        ticket: &TicketName,
        id: RequestId,
    ) {
        if !self.cx.is_site() || !self.cx.knows_ticket(ticket) {
            let refusal = Some(Refusal::NotConfigured);
            return self.cx.reply(from, nonce, Body::Willingness { ticket: ticket.clone(), id, refusal });
        }
        let askers = &mut self.tickets.or_default(ticket).askers;
        askers.retain(|(asker, ..)| *asker != from);
        if askers.len() < ASKERS_MAX {
            askers.push((from, nonce, id));
        }
        self.cx.drive_soon(now, ticket);
    }

    /// A site has said whether it would take a ticket: to an ill holder, to one that would give it back, or to a command.
    pub(super) fn on_willingness(
        &mut self,
        now: Now,
        from: MemberId,
        ticket: &TicketName,
        request: RequestId,
        refusal: Option<Refusal>,
    ) {
        let willing = refusal.is_none();
        let (mut site, tickets) = self.site();
        if let Some(local) = tickets.get_mut(ticket) {
            site.on_heir(now, ticket, local, from, request, willing);
            let tenure = local.state.tenure().filter(|t| t.failback == Some(request) && willing);
            if let Some(token) = tenure.map(|tenure| tenure.terms.token) {
                let aim = Aim::Failback(from, token);
                self.proposer.begin(&mut self.cx, now, &Key::Intent(ticket.clone()), 0, aim);
            }
        }
        if let Some(id) = self.commands.on_willingness(&mut self.cx, from, ticket, request, refusal) {
            self.commands.drive(&mut self.cx, &mut self.proposer, &self.tickets, now, id);
        }
    }
}
