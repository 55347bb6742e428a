//! Keeps a job that sets an attribute every few seconds from pushing the history out of the journal.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use sitegate_protocol::{Caller, Command, MemberId, TicketName};

/// How many writes of one attribute are recorded in each [`WINDOW`].
const RECORDED_MAX: u8 = 4;
const WINDOW: Duration = Duration::from_secs(3600);

/// Counts the writes of each attribute in the current window.
#[derive(Debug, Default)]
pub(crate) struct AttributeWrites {
    began: Option<Instant>,
    counts: BTreeMap<(TicketName, MemberId, String), u8>,
}

impl AttributeWrites {
    /// Whether `command` gets an entry. Every other command does, and so does a write that comes with a
    /// reason.
    pub(crate) fn is_recorded(&mut self, command: &Command, caller: &Caller, now: Instant) -> bool {
        let Command::Attribute(ticket, site, change) = command else { return true };
        if self.began.is_none_or(|began| now >= began + WINDOW) {
            *self = Self { began: Some(now), counts: BTreeMap::new() };
        }
        let count = self.counts.entry((ticket.clone(), *site, change.name.clone())).or_default();
        *count = count.saturating_add(1);
        *count <= RECORDED_MAX || !caller.reason.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use sitegate_protocol::{Change, Date, OnlyIf};

    use super::*;

    #[test]
    fn only_the_first_writes_of_an_attribute_in_each_hour_are_recorded() {
        let db = TicketName::new("db").unwrap();
        let site = MemberId::new(1).unwrap();
        let began = Instant::now();
        let mut writes = AttributeWrites::default();
        let mut is_recorded = |name: &str, reason: &str, now| {
            let change = Change { name: name.into(), value: None, at: Date(0), only_if: OnlyIf::default() };
            let caller = Caller { who: "job".into(), reason: reason.into(), request: 1, ..Caller::default() };
            writes.is_recorded(&Command::Attribute(db.clone(), site, change), &caller, now)
        };
        assert_eq!((0..360).filter(|_| is_recorded("lag", "", began)).count(), usize::from(RECORDED_MAX));
        assert!(is_recorded("in-sync", "", began) && is_recorded("lag", "by hand", began));
        assert!(is_recorded("lag", "", began + WINDOW));
    }
}
