//! Which tickets the last event may have changed.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use crate::ids::TicketName;
use crate::key::Key;
use crate::order::Tickets;

/// The capacity kept between events. One event can touch every ticket.
const KEPT_MAX: usize = 64;

/// A list of changed tickets, possibly with repeats. It is not part of the member's state, so clones,
/// comparisons and hashes ignore it.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    one_by_one: Vec<TicketName>,
    /// The cohorts whose deadlines have changed.
    as_one: Vec<Tickets>,
}

impl Touched {
    /// Clears the list for a new event.
    #[inline]
    pub(crate) fn begin_event(&mut self) {
        // A shortcut: most events change nothing, and this runs five times for each.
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

    /// Adds the register's ticket, if it has one.
    pub(crate) fn add_key(&mut self, key: &Key) {
        if let Some(ticket) = key.ticket() {
            self.add(ticket);
        }
    }

    /// Adds a cohort of which only the deadline has changed.
    pub(crate) fn add_cohort(&mut self, tickets: &Tickets) {
        self.as_one.push(Tickets::clone(tickets));
    }

    /// The changed tickets, without those of which only the cohort's deadline has changed.
    pub(crate) fn one_by_one(&self) -> impl Iterator<Item = &TicketName> {
        self.one_by_one.iter()
    }

    /// The cohorts whose deadlines have changed.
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
