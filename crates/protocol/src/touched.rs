//! Which tickets the last event may have changed.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::ids::TicketName;
use crate::key::Key;
use crate::order::Tickets;

/// Names that there is room for without another allocation. One event can touch all tickets there are.
const KEPT_MAX: usize = 64;

/// Names of tickets, some more than once. No part of a member's state: it says how that came about.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    one_by_one: Vec<TicketName>,
    /// Of which a cohort's deadline was changed.
    as_one: Vec<Tickets>,
}

impl Touched {
    /// From here on everything that may change is remembered.
    #[inline]
    pub(crate) fn begin_event(&mut self) {
        // Most events have changed nothing, and this is asked five times for each.
        if !(self.one_by_one.is_empty() && self.as_one.is_empty()) {
            self.one_by_one.clear();
            self.one_by_one.shrink_to(KEPT_MAX);
            self.as_one.clear();
        }
    }

    pub(crate) fn add(&mut self, ticket: &TicketName) {
        if self.one_by_one.last() != Some(ticket) {
            self.one_by_one.push(ticket.clone());
        }
    }

    /// The same of a register, if it is about a ticket.
    pub(crate) fn add_key(&mut self, key: &Key) {
        if let Some(ticket) = key.ticket() {
            self.add(ticket);
        }
    }

    /// The deadline of all of these has changed, and nothing else.
    pub(crate) fn add_cohort(&mut self, tickets: &Tickets) {
        self.as_one.push(Tickets::clone(tickets));
    }

    /// All but those of which only the deadline of their cohort has changed.
    pub(crate) fn one_by_one(&self) -> impl Iterator<Item = &TicketName> {
        self.one_by_one.iter()
    }

    /// Those, by cohort.
    pub(crate) fn as_one(&self) -> &[Tickets] {
        &self.as_one
    }
}

impl Clone for Touched {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for Touched {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Touched {}

impl Hash for Touched {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
