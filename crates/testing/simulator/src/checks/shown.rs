//! Snapshots include only the tickets that an event names as changed, so every other ticket must be as it was
//! last shown.

use crate::world::World;

impl World {
    /// Checks the snapshot after member `i` has handled an event.
    pub(super) fn check_shown(&mut self, i: usize) {
        let (Some(shown), Some(process)) = (&mut self.checks.shown, &self.nodes[i].process) else { return };
        let member = process.member();
        let (generation, tickets) = shown.entry(i).or_default();
        if *generation != self.nodes[i].generation {
            *generation = self.nodes[i].generation;
            *tickets = member.tickets().into_iter().map(|t| (t.clone(), member.ticket_view(&t))).collect();
        }
        for ticket in member.changed() {
            tickets.insert(ticket.clone(), member.ticket_view(ticket));
        }
        for ticket in member.tickets() {
            let stands = member.ticket_view(&ticket);
            assert_eq!(
                tickets.get(&ticket),
                Some(&stands),
                "{:?} has not said that {ticket} changed",
                self.nodes[i].id
            );
        }
    }
}
