//! Which ticket is compared next, and which of its differences have lasted. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::{Duration, Instant};

use sitegate_api::ProblemId;
use sitegate_host::text::shortened;
use sitegate_member::site::OwnProblem;
use sitegate_protocol::TicketName;

use super::differences::{Difference, Effect};

/// The shortest time between two comparisons of a ticket. One that could not start is compared at each of its turns.
const EVERY: Duration = Duration::from_secs(15);
/// A rolling deploy may take so long.
const DEPLOY_TAKES: Duration = Duration::from_secs(230);
/// A result outlasts a restart of the holder's daemon.
const VALID_FOR: Duration = Duration::from_secs(45);
/// This leaves room in a problem for the line that accepts it.
const TEXT_CHARS_MAX: usize = 300;
/// How many tickets one turn looks at to find one that is due.
const SEARCHED_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Ledger {
    /// When each ticket is due.
    due: BTreeMap<TicketName, Instant>,
    /// The last ticket that has had its turn.
    cursor: Option<TicketName>,
    /// The tickets with differences.
    open: BTreeMap<TicketName, Open>,
    /// Every second turn goes to those, so that a cure is noticed soon among any number of tickets.
    is_turn_of_open: bool,
}

struct Open {
    seen_at: Instant,
    /// Each with when it was first seen.
    differences: Vec<(Difference, Instant)>,
}

/// Why a comparison was not made.
pub(super) enum Unmade {
    /// The holder has an older release, or is down, which is a problem of its own.
    NoHolder,
    Failed(String),
}

impl Ledger {
    /// Sets the tickets that have facts.
    pub(super) fn track(&mut self, tickets: BTreeSet<TicketName>, now: Instant) {
        if self.due.keys().eq(&tickets) {
            return;
        }
        self.open.retain(|ticket, _| tickets.contains(ticket));
        self.due = tickets
            .into_iter()
            .map(|it| (self.due.get(&it).copied().unwrap_or(now), it))
            .map(|(due, it)| (it, due))
            .collect();
    }

    /// The next ticket that another site holds, with that `holder`. The differences of all other tickets end.
    pub(super) fn next<H>(
        &mut self,
        now: Instant,
        holder: impl Fn(&TicketName) -> Option<H>,
    ) -> Option<(TicketName, H)> {
        self.open.retain(|ticket, _| holder(ticket).is_some());
        self.is_turn_of_open ^= true;
        let if_due = |ticket: &TicketName, due: Instant| {
            holder(ticket).filter(|_| due <= now).map(|it| (ticket.clone(), it))
        };
        let open = self.open.keys().filter_map(|it| self.due.get_key_value(it)).min_by_key(|(_, due)| **due);
        open.filter(|_| self.is_turn_of_open).and_then(|(ticket, due)| if_due(ticket, *due)).or_else(|| {
            let later = self
                .due
                .range((self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
            later.chain(&self.due).take(SEARCHED_MAX).find_map(|(ticket, due)| {
                self.cursor = Some(ticket.clone());
                if_due(ticket, *due)
            })
        })
    }

    /// Takes the result of a comparison. A failure that lasts counts as a difference.
    pub(super) fn record(
        &mut self,
        ticket: &TicketName,
        found: Result<Vec<Difference>, Unmade>,
        now: Instant,
    ) {
        let fails = found.iter().flatten().any(|it| it.effect <= Effect::RunsOtherImage);
        self.due.insert(ticket.clone(), if fails { now } else { now + EVERY });
        let before = self.open.remove(ticket);
        let dated = |new: Difference| {
            let since = before
                .iter()
                .flat_map(|it| &it.differences)
                .find(|(old, _)| old.name == new.name)
                .map_or(now, |it| it.1);
            (new, since)
        };
        let fresh =
            |found: Vec<_>| Some(Open { seen_at: now, differences: found.into_iter().map(dated).collect() });
        let open = match found {
            Ok(found) => fresh(found),
            Err(_) if before.as_ref().is_some_and(|it| now - it.seen_at < VALID_FOR) => before,
            Err(Unmade::NoHolder) => None,
            Err(Unmade::Failed(why)) => {
                let text = format!(
                    "the comparison with the holder fails ({why}); see the daemons' logs at both sites"
                );
                fresh(vec![Difference { name: String::new(), effect: Effect::Differs, text }])
            }
        };
        self.open.extend(open.filter(|it| !it.differences.is_empty()).map(|it| (ticket.clone(), it)));
    }

    /// The differences that have lasted, as problems of `site`.
    pub(super) fn problems(&self, site: &str) -> Vec<OwnProblem> {
        let mut problems = Vec::new();
        for (ticket, Open { seen_at, differences }) in &self.open {
            for (Difference { name, effect, text }, since) in differences {
                let (id, grace, lead) = match effect {
                    Effect::RunsTwice => (
                        ProblemId::RunsWithoutTicket,
                        Duration::ZERO,
                        format!("{site} does not hold {ticket}"),
                    ),
                    Effect::Fails | Effect::RunsOtherImage => {
                        (ProblemId::CannotAcquire, Duration::ZERO, format!("{site} could not start {ticket}"))
                    }
                    Effect::Endangers => {
                        (ProblemId::SitesDiffer, Duration::ZERO, format!("{ticket} may not work at {site}"))
                    }
                    Effect::LikelyFails => {
                        (ProblemId::SitesDiffer, EVERY, format!("{ticket} may not start at {site}"))
                    }
                    Effect::Differs => {
                        (ProblemId::SitesDiffer, DEPLOY_TAKES, format!("{ticket} may not work at {site}"))
                    }
                };
                let (text, quoted) = (shortened(text, TEXT_CHARS_MAX), serde_json::Value::from(&**name));
                let accept =
                    format!(". If this is intended, add `accept = [{quoted}]` to its table in fenced.toml");
                let text = format!("{lead}: {text}{}", if name.is_empty() { "" } else { &accept });
                problems.extend((*seen_at - *since >= grace).then(|| OwnProblem {
                    detail: name.clone(),
                    fails_start: *effect == Effect::Fails,
                    ..OwnProblem::new(id, Some(ticket.clone()), text)
                }));
            }
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    /// The first and the last second with a problem, if the first of `count` tickets differs `during` these seconds.
    fn shown(count: usize, effect: Effect, during: Range<u64>) -> Option<(u64, u64)> {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        ledger.track((0..count).map(|it| TicketName::new(&format!("t{it}")).unwrap()).collect(), start);
        let seconds = Vec::from_iter((0..500).step_by(2).filter(|second| {
            let now = start + Duration::from_secs(*second);
            if let Some((ticket, ())) = ledger.next(now, |_| Some(())) {
                let difference = Difference { name: "x".into(), effect, text: String::new() };
                let differs = ticket.as_str() == "t0" && during.contains(second);
                ledger.record(&ticket, Ok(Vec::from_iter(differs.then_some(difference))), now);
            }
            !ledger.problems("lyon").is_empty()
        }));
        seconds.first().copied().zip(seconds.last().copied())
    }

    #[test]
    fn deploy_raises_nothing_and_a_lasting_difference_shows_in_time() {
        assert_eq!(shown(1, Effect::Differs, 0..220), None);
        for (effect, within) in [(Effect::Differs, 300), (Effect::LikelyFails, 60), (Effect::Fails, 60)] {
            assert!(shown(15, effect, 1..400).unwrap().0 < within);
        }
    }

    #[test]
    fn comparison_that_keeps_failing_is_a_problem_and_an_older_holder_is_none() {
        let shown_at = |unmade: fn() -> Unmade| {
            let (mut ledger, start) = (Ledger::default(), Instant::now());
            (0..600).step_by(16).find(|second| {
                ledger.record(
                    &TicketName::new("db").unwrap(),
                    Err(unmade()),
                    start + Duration::from_secs(*second),
                );
                !ledger.problems("lyon").is_empty()
            })
        };
        assert!((230..300).contains(&shown_at(|| Unmade::Failed("timeout".into())).unwrap()));
        assert_eq!(shown_at(|| Unmade::NoHolder), None);
    }

    #[test]
    fn cure_is_noticed_soon_among_any_number_of_tickets() {
        for count in [1, 100, 10_000] {
            assert!((398..420).contains(&shown(count, Effect::Differs, 0..400).unwrap().1));
        }
    }
}
