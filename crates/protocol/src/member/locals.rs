//! What a site keeps about its tickets.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::ticket::Local;
use crate::ids::TicketName;
use crate::touched::Touched;
use sitegate_types::Table;

/// A map that remembers what was changed: neither heartbeats nor checkers of invariants need to look at the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Locals {
    /// Boxed: the table has room for more than there are, and a `Local` is large.
    of: Table<TicketName, Box<Local>>,
    loose: Table<TicketName>,
    pub(super) touched: Touched,
}

impl Locals {
    pub(super) fn get(&self, ticket: &TicketName) -> Option<&Local> {
        self.of.get(ticket).map(AsRef::as_ref)
    }

    pub(super) fn get_mut(&mut self, ticket: &TicketName) -> Option<&mut Local> {
        self.touched.add(ticket);
        self.loosen(ticket);
        self.of.get_mut(ticket).map(AsMut::as_mut)
    }

    pub(super) fn or_default(&mut self, ticket: &TicketName) -> &mut Local {
        self.touched.add(ticket);
        self.loosen(ticket);
        self.of.or_default(ticket.clone())
    }

    pub(super) fn names(&self) -> Vec<TicketName> {
        self.of.keys().cloned().collect()
    }

    /// The tickets that heartbeats and acks look at one by one: those whose tenure is in no cohort, and all of which something
    /// has changed since the last heartbeat.
    pub(super) fn loose(&self) -> Vec<TicketName> {
        self.loose.keys().cloned().collect()
    }

    /// What is kept about those, in no particular order.
    pub(super) fn loose_ones(&self) -> impl Iterator<Item = &Local> {
        self.loose.unordered().filter_map(|(ticket, ())| self.get(ticket))
    }

    /// Has the next heartbeats and acks look at `ticket`.
    pub(super) fn loosen(&mut self, ticket: &TicketName) {
        self.loose.insert(ticket.clone(), ());
    }

    /// Nothing about `ticket` concerns heartbeats until something changes.
    pub(super) fn settle(&mut self, ticket: &TicketName) {
        self.loose.remove(ticket);
    }
}
