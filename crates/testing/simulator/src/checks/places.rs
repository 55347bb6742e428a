//! Numbers the tickets of a run, so that the observer can keep its records in arrays.

use std::sync::Arc;

use sitegate_protocol::{Key, Table, TicketName, Tickets};

use crate::plan::Plan;

/// The numbers of a list of tickets.
type List = Arc<[Option<usize>]>;

/// Tickets and their numbers.
pub(super) struct Places {
    names: Vec<TicketName>,
    places: Table<TicketName, usize>,
    /// The last list that began with each ticket. A cohort's list recurs with every heartbeat.
    lists: Table<TicketName, (Tickets, List)>,
}

impl Places {
    /// Numbers the tickets so that those with the same E are adjacent, as they are in cohorts.
    pub(super) fn new(plan: &Plan) -> Self {
        let mut names = plan.tickets.clone();
        names.sort_by_cached_key(|name| {
            (plan.settings.tickets.get(name).map(|terms| terms.expire), name.clone())
        });
        let mut places: Table<_, _> = names.iter().cloned().zip(0..).collect();
        places.tidy();
        Self { names, places, lists: Table::new() }
    }

    pub(super) const fn len(&self) -> usize {
        self.names.len()
    }

    pub(super) fn name(&self, place: usize) -> &TicketName {
        &self.names[place]
    }

    pub(super) fn ownership(&self, place: usize) -> Key {
        Key::Ownership(self.names[place].clone())
    }

    /// The ticket's number; `None` for the manual ticket, which has its own checks.
    pub(super) fn of(&self, ticket: &TicketName) -> Option<usize> {
        self.places.get(ticket).copied()
    }

    /// The number of the ticket whose ownership register this is.
    pub(super) fn of_ownership(&self, key: &Key) -> Option<usize> {
        if let Key::Ownership(ticket) = key { self.of(ticket) } else { None }
    }

    /// The numbers of these tickets, in their order.
    pub(super) fn of_all(&mut self, tickets: &Tickets) -> List {
        let Some((first, _)) = tickets.first() else { return Arc::default() };
        let (known, places) = self.lists.or_default(first.clone());
        if !Arc::ptr_eq(known, tickets) {
            *known = Arc::clone(tickets);
            *places = tickets.iter().map(|(ticket, _)| self.places.get(ticket).copied()).collect();
        }
        Arc::clone(places)
    }
}
