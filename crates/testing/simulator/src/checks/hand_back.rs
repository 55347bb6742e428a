//! I26: while a site runs a handed-back service, no other site does, and no lease exists.

use sitegate_protocol::{Command, HandBackStep, TicketName};

use crate::clock::Time;
use crate::world::World;

impl World {
    /// A site stops the service before it reports that, and an attested one has no power.
    pub(crate) fn note_unleased_stop(&mut self, via: usize, command: &Command) {
        let (ticket, site) = match command {
            Command::HandBack(ticket, HandBackStep::Suspend | HandBackStep::End) => {
                (ticket, self.nodes[via].id)
            }
            Command::AttestDead(site, Some(ticket), _) => (ticket, *site),
            _ => return,
        };
        let unleased = &mut self.checks.desired_states.unleased;
        unleased.running.retain(|of, at| (of, *at) != (ticket, site));
        unleased.stopped.insert((ticket.clone(), site), self.time);
    }

    /// Site `i` starts the service as soon as its `command` is done.
    pub(crate) fn check_unleased_start(&mut self, i: usize, command: &Command, given: Time) {
        let Command::HandBack(ticket, HandBackStep::Begin) = command else { return };
        let (site, unleased) = (self.nodes[i].id, &mut self.checks.desired_states.unleased);
        if unleased.stopped.get(&(ticket.clone(), site)) > Some(&given) {
            return;
        }
        let runs_elsewhere = unleased.running.insert(ticket.clone(), site).is_some_and(|other| other != site);
        if runs_elsewhere || self.nodes.iter().any(|node| node.fence.running.contains_key(ticket)) {
            self.checks.violate(
                "I26",
                self.time,
                format!("{ticket} is handed back to {site:?} while it runs"),
            );
        }
    }

    /// A lease of `ticket` begins.
    pub(crate) fn check_not_handed_back(&mut self, ticket: &TicketName) {
        if let Some(site) = self.checks.desired_states.unleased.running.get(ticket) {
            let what = format!("a lease of {ticket} begins while it is handed back to {site:?}");
            self.checks.violate("I26", self.time, what);
        }
    }
}
