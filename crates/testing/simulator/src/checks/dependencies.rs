//! I17, I18, I19, I25: tickets that depend on each other run together, start and stop in order, and do not bounce.

use sitegate_protocol::{Ballot, FenceReason, Intent, MemberId, Now, Order, Step, TicketName, Token};

use crate::clock::SECOND;
use crate::plan::KINDS_MAX;
use crate::world::World;

impl World {
    /// I17: when `ticket` starts at `i`, neither its leaders nor its followers run at another site.
    pub(super) fn check_together(&mut self, i: usize, ticket: &TicketName, token: Token) {
        self.checks.starts.tokens.insert((i, ticket.clone()), token);
        let dependencies = &self.nodes[i].settings.dependencies;
        if !dependencies.involves(ticket) {
            return;
        }
        let leads = |leader: &TicketName, follower: &TicketName| {
            dependencies.leaders(follower).any(|it| it == leader)
        };
        for node in self.nodes.iter().filter(|node| node.id != self.nodes[i].id) {
            if let Some(other) =
                node.fence.running.keys().find(|other| leads(ticket, other) || leads(other, ticket))
            {
                let what =
                    format!("{ticket} starts at {:?} while {other} runs at {:?}", self.nodes[i].id, node.id);
                self.checks.violate("I17", self.time, what);
            }
        }
    }

    /// I25: after an automatic move, only a command or ten minutes let a critical follower move the group away
    /// from the site that it has chosen.
    pub(super) fn check_bounce(&mut self, ticket: &TicketName, intent: &Intent) {
        let moved_at = self.checks.moves.get(&(ticket.clone(), intent.version.saturating_sub(1)));
        // A clock may run a little fast.
        let is_early = |at: &_| intent.reason == Intent::GROUP_SETTLED && self.time < at + 500 * SECOND;
        let leaves = |site: MemberId| {
            intent.reason == Intent::GROUP_MOVED && intent.vacate.is_some_and(|it| Ballot::of(it).is_of(site))
        };
        if moved_at.is_some_and(|(at, chosen)| chosen.is_some_and(leaves) || is_early(at)) {
            self.checks.violate(
                "I25",
                self.time,
                format!("{intent:?} follows an automatic move of {ticket}"),
            );
        }
        if intent.is_automatic_move() {
            self.checks
                .moves
                .entry((ticket.clone(), intent.version))
                .or_insert((self.time, intent.wanted.preferred().flatten()));
        }
    }

    /// I18: a site that stops a ticket of its own accord has fenced its followers.
    pub(super) fn check_stop(&mut self, i: usize, order: &Order) {
        let (Order::Stop(ticket, _)
        | Order::Fence(ticket, _, FenceReason::Release | FenceReason::Unhealthy | FenceReason::Revoked)) =
            order
        else {
            return;
        };
        let node = &self.nodes[i];
        let follows = |other: &&TicketName| node.settings.dependencies.leaders(other).any(|it| it == ticket);
        if node.fence.running.contains_key(ticket)
            && let Some(follower) = node.fence.running.keys().find(follows)
        {
            self.checks.violate(
                "I18",
                self.time,
                format!("{:?} orders {order:?} while {follower} runs", node.id),
            );
        }
    }

    /// I19: a start is ordered only while the ticket's leader has started here, and while the tickets in its
    /// `after` have started somewhere, or had within the lifetime of an answer.
    pub(super) fn check_starts(&mut self, i: usize, now: Now, step: &Step) {
        let node = &self.nodes[i];
        let starts = &mut self.checks.starts;
        let Some(process) = node.process.as_ref().filter(|_| !node.settings.dependencies.is_empty()) else {
            return;
        };
        let has_started = |ticket: &TicketName| {
            process.member().holds(ticket).is_some_and(|(token, deadline)| {
                !deadline.has_passed(now) && starts.tokens.get(&(i, ticket.clone())) == Some(&token)
            })
        };
        // Only the first tickets of a run have dependencies.
        for ticket in self.plan.tickets.iter().take(KINDS_MAX) {
            if has_started(ticket) {
                starts.held_until.insert(ticket.clone(), self.time);
            }
        }
        let timing = node.settings.timing;
        let lifetime =
            timing.answer_lifetime().as_nanos() * 1_000_000 / u64::from(1_000_000 - timing.drift.ppm());
        let is_recent =
            |ticket: &TicketName| starts.held_until.get(ticket).is_some_and(|at| self.time <= at + lifetime);
        let early = step.starts().find_map(|ticket| {
            let needs = node.settings.dependencies.needs(ticket);
            let leader = needs.with.iter().find(|leader| !has_started(leader));
            Some((ticket, leader.or_else(|| needs.after.iter().find(|needed| !is_recent(needed)))?))
        });
        if let Some((ticket, needed)) = early {
            self.checks.violate("I19", self.time, format!("{:?} starts {ticket} without {needed}", node.id));
        }
    }
}
