//! L4: the holders of a manual ticket, once all members reach each other.

use sitegate_protocol::{Ballot, Claim, Key, MemberId, Register, TicketName, Twice};

use crate::clock::{MS, SECOND, Time};
use crate::node::{Node, Process};
use crate::world::World;

impl World {
    /// I5: a site's claim on a manual ticket needs no votes, so it must be on the site's disk before it is
    /// sent.
    pub(super) fn check_claimed(&mut self, i: usize, key: &Key, ballot: Ballot) {
        let node = &self.nodes[i];
        let written = node.disk.durable.registers.get(key).and_then(Register::accepted);
        if written.is_none_or(|accepted| accepted.ballot < ballot)
            && !self.checks.choices.is_purged(key, ballot)
        {
            let what = format!("{:?} announces {key:?} at {ballot}, and has not written it down", node.id);
            self.checks.violate("I5", self.time, what);
        }
    }

    /// Expects every member to show every holder of a manual ticket, also if there are two. If the terms
    /// require a fence then, one holder must be left.
    pub(crate) fn expect_claims_shown(&mut self) {
        let manual = self.plan.manual.as_ref().filter(|manual| !manual.turns);
        let Some(ticket) = manual.map(|manual| manual.ticket.clone()) else { return };
        let within = self.manual_within();
        if self.until(within, |world| world.are_claims_shown(&ticket)) {
            return;
        }
        let shown: Vec<_> = self.nodes.iter().map(|node| (node.id, claims(node, &ticket))).collect();
        let running: Vec<_> =
            self.nodes.iter().map(|node| (node.id, node.fence.running.get(&ticket).copied())).collect();
        let what =
            format!("not all show who holds {ticket}, after {within} ns: {shown:?}; what runs: {running:?}");
        self.checks.violate("L4", self.time, what);
    }

    /// The time limit for that: a running fence plan, another for the lower token, and questions to all
    /// sites.
    fn manual_within(&self) -> Time {
        let fencing = self.plan.settings.tickets.values().map(|t| t.acquire_after.as_nanos()).max();
        2 * fencing.unwrap_or(0) + 2 * self.plan.faults.stop_max + 10 * SECOND + 100 * MS
    }

    fn are_claims_shown(&self, ticket: &TicketName) -> bool {
        let mut nodes = self.nodes.iter().map(|node| claims(node, ticket));
        let first = nodes.next().unwrap_or_default();
        let holds = |node: &Node| first.iter().any(|(site, _)| *site == node.id);
        let runs = |node: &Node| node.fence.running.contains_key(ticket);
        // A site that had to stop the ticket does not start it again beside the other holder. It waits for an
        // operator.
        let waits = |node: &Node| holds(node) && self.nodes.iter().any(runs);
        let as_run = self.nodes.iter().all(|node| runs(node) == holds(node) || waits(node));
        let alone = first.len() < 2 || self.plan.settings.granted_twice(ticket) != Some(Twice::Fence);
        nodes.all(|other| other == first) && as_run && alone
    }
}

fn claims(node: &Node, ticket: &TicketName) -> Vec<(MemberId, Claim)> {
    node.process.as_ref().map(Process::member).map_or(Vec::new(), |member| member.ticket_view(ticket).claims)
}
