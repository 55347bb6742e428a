//! Batches the deadlines for the fence daemon. One request is in flight at a time, and only the latest
//! deadline of each ticket or cohort waits for the next. So a hung fence daemon costs one entry for each.
//!
//! A cohort's tickets are listed once. The fence daemon assigns them a number, which later requests use.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_mutant::planted;
use sitegate_protocol::{CohortId, Deadline, Extension, TicketName, Tickets, Token};
use sitegate_types as fence;
use sitegate_types::Whose;

/// How many cohort numbers are remembered. A limit is needed because the end of a cohort is not reported.
const KNOWN_MAX: usize = 256;

/// The deadlines that wait to be sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Deadlines {
    cohorts: BTreeMap<CohortId, Extension>,
    /// The deadlines of tickets outside any cohort.
    tickets: BTreeMap<TicketName, (Token, Deadline)>,
    under_way: bool,
    /// For each cohort, the tickets that the fence daemon knows it by, and its number there.
    known: BTreeMap<CohortId, (Tickets, fence::CohortId)>,
}

/// A deadline that the fence daemon is asked to set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Renewal {
    /// The deadline and its tickets, as the protocol ordered them.
    pub extension: Extension,
    /// The fence daemon's number for these tickets, if it has one.
    number: Option<fence::CohortId>,
}

/// The result of setting deadlines. Every deadline that is not listed as refused or unknown is in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Renewed {
    /// The tickets that keep their previous deadlines.
    pub refused: BTreeSet<(TicketName, Token)>,
    /// The numbers of the newly formed cohorts, in the order of the request.
    pub cohorts: Vec<fence::CohortId>,
    /// Numbers that the fence daemon does not know.
    pub unknown: Vec<fence::CohortId>,
}

impl Renewed {
    /// The subset of `tickets` that was not refused.
    fn taken_of(&self, tickets: &Tickets) -> Tickets {
        if self.refused.is_empty() {
            return Arc::clone(tickets);
        }
        Tickets::new(tickets.iter().filter(|ticket| !self.refused.contains(*ticket)).cloned().collect())
    }
}

impl Renewal {
    /// This renewal as a request to the fence daemon.
    #[must_use]
    pub fn request(&self) -> fence::Extension {
        let tickets = || self.extension.tickets.to_vec();
        let whose = match self.number {
            Some(number) => Whose::Cohort(number),
            None if self.wants_number() => Whose::Together(tickets()),
            None => Whose::Each(tickets()),
        };
        fence::Extension { deadline: self.extension.deadline, whose }
    }

    /// Whether this renewal was sent under one of these cohort numbers.
    #[must_use]
    pub fn is_among(&self, numbers: &[fence::CohortId]) -> bool {
        self.number.is_some_and(|number| numbers.contains(&number))
    }

    /// Whether to ask for a cohort number. A single ticket gains nothing from one.
    fn wants_number(&self) -> bool {
        self.number.is_none() && self.extension.cohort.is_some() && self.extension.tickets.len() > 1
    }
}

impl Deadlines {
    /// Queues deadlines, replacing older ones for the same tickets.
    pub(super) fn order(&mut self, extensions: Vec<Extension>) {
        for extension in extensions {
            if let Some(cohort) = extension.cohort {
                if !self.tickets.is_empty() {
                    let of_cohort =
                        |ticket: &TicketName| extension.tickets.iter().any(|(other, _)| other == ticket);
                    self.tickets.retain(|ticket, _| !of_cohort(ticket));
                }
                self.cohorts.insert(cohort, extension);
                continue;
            }
            for (ticket, token) in extension.tickets.iter() {
                self.tickets.insert(ticket.clone(), (*token, extension.deadline));
            }
        }
    }

    /// The next request, unless one is in flight or nothing waits.
    pub(super) fn next(&mut self) -> Option<Vec<Renewal>> {
        if self.under_way || (self.cohorts.is_empty() && self.tickets.is_empty()) {
            return None;
        }
        self.under_way = true;
        let mut groups: BTreeMap<(u64, u64), Extension> = BTreeMap::new();
        for (ticket, (token, deadline)) in core::mem::take(&mut self.tickets) {
            let group = groups.entry((deadline.boot.0, deadline.raw.0));
            let group =
                group.or_insert_with(|| Extension { deadline, cohort: None, tickets: Tickets::default() });
            Arc::make_mut(&mut group.tickets).push((ticket, token));
        }
        // Cohorts go first, so that the own deadline of a ticket that has just left one prevails.
        let all = core::mem::take(&mut self.cohorts).into_values().chain(groups.into_values());
        Some(all.map(|extension| Renewal { number: self.number_of(&extension), extension }).collect())
    }

    fn number_of(&self, extension: &Extension) -> Option<fence::CohortId> {
        let (tickets, number) = self.known.get(&extension.cohort?)?;
        (*tickets == extension.tickets).then_some(*number)
    }

    /// Takes the reply to the request in flight. Returns the extensions in force, which still include any
    /// refused tickets.
    pub(super) fn renewed(&mut self, renewals: Vec<Renewal>, renewed: &Renewed) -> Vec<Extension> {
        self.under_way = false;
        let alone = if renewed.unknown.is_empty() { BTreeSet::new() } else { alone_among(&renewals) };
        let mut numbers = renewed.cohorts.iter();
        let mut taken = Vec::new();
        for renewal in renewals {
            let wants_number = renewal.wants_number();
            let is_unknown = renewal.is_among(&renewed.unknown);
            let mut extension = renewal.extension;
            if let Some(id) = extension.cohort {
                if wants_number && let Some(number) = numbers.next() {
                    self.known.insert(id, (renewed.taken_of(&extension.tickets), *number));
                }
                if is_unknown && !planted!(UnknownCohortTaken) {
                    self.known.remove(&id);
                    // Tickets that have left the cohort since have their own deadlines, possibly earlier
                    // ones.
                    Arc::make_mut(&mut extension.tickets).retain(|(ticket, _)| !alone.contains(ticket));
                    self.cohorts.entry(id).or_insert(extension);
                    continue;
                }
            }
            taken.push(extension);
        }
        if self.known.len() > KNOWN_MAX {
            // A cohort that is still being renewed appears in at least every other request.
            self.known.retain(|id, _| taken.iter().any(|extension| extension.cohort == Some(*id)));
        }
        taken
    }

    /// Notes that the request in flight has failed.
    pub(super) const fn failed(&mut self) {
        self.under_way = false;
    }

    /// Drops all deadlines and cohort numbers after the connection is lost.
    pub(super) fn unlinked(&mut self) {
        if !planted!(LostRequestAwaited) {
            *self = Self::default();
        }
    }
}

/// The tickets that are renewed outside any cohort.
fn alone_among(renewals: &[Renewal]) -> BTreeSet<TicketName> {
    let alone = renewals.iter().filter(|renewal| renewal.extension.cohort.is_none());
    alone.flat_map(|renewal| renewal.extension.tickets.iter()).map(|(ticket, _)| ticket.clone()).collect()
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use sitegate_protocol::{Boot, Raw};

    use super::*;

    fn tickets(names: &[&str]) -> Tickets {
        Tickets::new(names.iter().map(|name| (TicketName::new(name).unwrap(), Token(1))).collect())
    }

    fn cohort(names: &[&str], at: u64) -> Extension {
        let deadline = Deadline { boot: Boot(at), raw: Raw(at) };
        Extension { deadline, cohort: Some(CohortId(7)), tickets: tickets(names) }
    }

    fn order(name: &str, at: u64) -> Vec<Extension> {
        vec![Extension { cohort: None, ..cohort(&[name], at) }]
    }

    fn sent(deadlines: &mut Deadlines) -> Option<Vec<Extension>> {
        Some(deadlines.next()?.into_iter().map(|renewal| renewal.extension).collect())
    }

    #[test]
    fn only_the_last_deadline_matters() {
        let mut deadlines = Deadlines::default();
        deadlines.order(order("db", 1));
        assert_eq!(sent(&mut deadlines), Some(order("db", 1)));
        for at in 2..100 {
            deadlines.order(order("db", at));
            assert_eq!(deadlines.next(), None, "one is under way");
        }
        deadlines.failed();
        assert_eq!(sent(&mut deadlines), Some(order("db", 99)));
    }

    #[test]
    fn tickets_with_one_deadline_go_together() {
        let mut deadlines = Deadlines::default();
        deadlines.order(order("a", 5));
        deadlines.order(order("b", 6));
        deadlines.order(order("c", 5));
        let sent = sent(&mut deadlines).unwrap();
        let tickets: Vec<usize> = sent.iter().map(|extension| extension.tickets.len()).collect();
        assert_eq!(tickets, [2, 1]);
    }

    #[test]
    fn the_tickets_of_a_cohort_are_named_once() {
        let mut deadlines = Deadlines::default();
        let mut ask = |extension: Extension, cohorts: &[u64], unknown: &[u64]| {
            deadlines.order(vec![extension]);
            let renewals = deadlines.next().unwrap();
            let asked: Vec<Whose> = renewals.iter().map(|renewal| renewal.request().whose).collect();
            let numbers = |numbers: &[u64]| numbers.iter().copied().map(fence::CohortId).collect();
            let cohorts = numbers(cohorts);
            let unknown = numbers(unknown);
            let taken = deadlines.renewed(renewals, &Renewed { cohorts, unknown, ..Renewed::default() });
            (asked, taken.len())
        };
        let named = |extension: Extension| vec![Whose::Together(extension.tickets.to_vec())];
        let numbered = |number| vec![Whose::Cohort(fence::CohortId(number))];
        assert_eq!(ask(cohort(&["a", "b"], 1), &[3], &[]), (named(cohort(&["a", "b"], 1)), 1));
        assert_eq!(ask(cohort(&["a", "b"], 2), &[], &[]), (numbered(3), 1));
        // A ticket joins the cohort, and later the fence daemon forgets the cohort.
        assert_eq!(ask(cohort(&["a", "b", "c"], 3), &[4], &[]), (named(cohort(&["a", "b", "c"], 3)), 1));
        assert_eq!(ask(cohort(&["a", "b", "c"], 4), &[], &[4]), (numbered(4), 0));
        let again = deadlines.next().unwrap();
        assert_eq!(again[0].request().whose, named(cohort(&["a", "b", "c"], 4))[0]);
    }

    #[test]
    fn who_has_left_a_cohort_keeps_its_own_deadline_when_that_is_named_again() {
        let mut deadlines = Deadlines::default();
        deadlines.order(vec![cohort(&["a", "b", "c"], 5)]);
        let renewals = deadlines.next().unwrap();
        let number = fence::CohortId(3);
        deadlines.renewed(renewals, &Renewed { cohorts: vec![number], ..Renewed::default() });
        deadlines.order(vec![cohort(&["a", "b", "c"], 9)]);
        deadlines.order(order("a", 6));
        let renewals = deadlines.next().unwrap();
        assert_eq!(renewals.len(), 2);
        deadlines.renewed(renewals, &Renewed { unknown: vec![number], ..Renewed::default() });
        assert_eq!(sent(&mut deadlines), Some(vec![cohort(&["b", "c"], 9)]));
    }

    #[test]
    fn cohort_has_only_the_tickets_that_were_not_refused() {
        let mut deadlines = Deadlines::default();
        deadlines.order(vec![cohort(&["a", "b", "c"], 1)]);
        let renewals = deadlines.next().unwrap();
        let refused = tickets(&["b"]).iter().cloned().collect();
        let number = fence::CohortId(3);
        deadlines.renewed(renewals, &Renewed { refused, cohorts: vec![number], ..Renewed::default() });
        let mut asked = |names| {
            deadlines.order(vec![cohort(names, 1)]);
            let renewals = deadlines.next().unwrap();
            deadlines.failed();
            renewals[0].request().whose
        };
        assert_eq!(asked(&["a", "c"]), Whose::Cohort(number));
        assert_eq!(asked(&["a", "b", "c"]), Whose::Together(tickets(&["a", "b", "c"]).to_vec()));
    }
}
