//! The formation's latest pages. Members exchange them in their reports, so that they give one page one id.
//!
//! No register holds them. A page is due just when a quorum may be missing, and a write to a ticket's attributes would
//! compete with its failover, and with its agents for their room.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sitegate_mutant::planted;

/// How many pages are remembered. A member that joins an older incident pages once more.
const PAGES_MAX: usize = 16;

/// How urgent a page is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// Redundancy is reduced.
    Warning,
    /// A service is down or about to stop, or may run at two sites.
    Critical,
}

/// One announcement of an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Page {
    /// Greater than that of every page that its first sender knew.
    pub(crate) number: u64,
    pub(crate) level: Level,
    /// The digest of the incident's first subject.
    pub(crate) subject: u32,
}

/// The latest pages in order, each with whether it has ended. Ledgers can be merged in any order, and any number of times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger(Vec<(Page, bool)>);

impl Ledger {
    /// Adds the pages and ends of `other`.
    pub fn merge(&mut self, other: &Self) {
        let mut all = BTreeMap::new();
        for (page, has_ended) in self.0.iter().chain(&other.0) {
            *all.entry(*page).or_default() |= has_ended;
        }
        let dropped = all.len().saturating_sub(PAGES_MAX);
        self.0 = all.into_iter().skip(dropped).collect();
    }

    pub(crate) fn record(&mut self, page: Page, has_ended: bool) {
        self.merge(&Self(vec![(page, has_ended)]));
    }

    pub(crate) fn has_ended(&self, page: Page) -> bool {
        self.0.contains(&(page, true))
    }

    /// The pages that have not ended, the newest first.
    pub(crate) fn open(&self) -> impl Iterator<Item = Page> {
        self.0.iter().rev().filter(|(_, has_ended)| !has_ended).map(|(page, _)| *page)
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.0
            .last()
            .filter(|_| !planted!(PageNumberReused))
            .map_or(0, |(page, _)| page.number)
            .saturating_add(1)
    }
}
