//! The tickets of a run, numbered in the order of their names: what the observer keeps of each lies in arrays.

use std::sync::Arc;

use sitegate_protocol::{Key, Table, TicketName, Tickets};

/// Tickets and their numbers.
pub(super) struct Places {
    names: Vec<TicketName>,
    places: Table<TicketName, usize>,
    /// The last list that began with each ticket: that of a cohort comes again with every heartbeat.
    lists: Table<TicketName, (Tickets, Arc<[Option<usize>]>)>,
}

impl Places {
    pub(super) fn new(mut names: Vec<TicketName>) -> Self {
        names.sort_unstable();
        Self { places: names.iter().cloned().zip(0..).collect(), names, lists: Table::new() }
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

    /// None for the manual ticket, which has checks of its own.
    pub(super) fn of(&self, ticket: &TicketName) -> Option<usize> {
        self.places.get(ticket).copied()
    }

    /// Of the ticket whose holder this register names.
    pub(super) fn of_ownership(&self, key: &Key) -> Option<usize> {
        if let Key::Ownership(ticket) = key { self.of(ticket) } else { None }
    }

    /// Of each of these, in their order.
    pub(super) fn of_all(&mut self, tickets: &Tickets) -> Arc<[Option<usize>]> {
        let Some((first, _)) = tickets.first() else { return Arc::default() };
        let (known, places) = self.lists.or_default(first.clone());
        if !Arc::ptr_eq(known, tickets) {
            *known = Arc::clone(tickets);
            *places = tickets.iter().map(|(ticket, _)| self.places.get(ticket).copied()).collect();
        }
        Arc::clone(places)
    }
}
