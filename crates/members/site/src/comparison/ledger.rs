//! Which ticket is compared next, and which of its differences have lasted. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::{Duration, Instant};

use sitegate_api::{ProblemId, SiteDifference};
use sitegate_host::text::shortened;
use sitegate_member::site::OwnProblem;
use sitegate_protocol::TicketName;

use super::differences::{Difference, Effect};

/// The shortest time between two comparisons of a ticket. One that could not start is compared at each of its turns.
const EVERY: Duration = Duration::from_secs(15);
/// How long a rolling deploy may take.
const DEPLOY_TAKES: Duration = Duration::from_secs(230);
/// This leaves room in a problem for the line that accepts it.
const TEXT_CHARS_MAX: usize = 300;
/// How many tickets one turn examines to find one that is due.
const SEARCHED_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Ledger {
    /// When each ticket is due.
    due: BTreeMap<TicketName, Instant>,
    /// The last ticket that has had its turn.
    cursor: Option<TicketName>,
    /// The tickets with differences.
    open: BTreeMap<TicketName, Open>,
    /// Every second turn goes to the tickets with differences, so that a repair is noticed soon among any number of
    /// tickets.
    is_turn_of_open: bool,
}

struct Open {
    /// Whether another site holds the ticket.
    is_standby: bool,
    findings: Vec<Finding>,
}

struct Finding {
    difference: Difference,
    /// When it was first seen.
    since: Instant,
    /// Whether it has become a problem. It stays one until a comparison disproves it.
    is_shown: bool,
}

/// The result of a comparison.
#[derive(Default)]
pub(super) struct Comparison {
    pub(super) differences: Vec<Difference>,
    /// Whether this site has had all its facts, so that a difference that is not listed has ended.
    pub(super) is_complete: bool,
    /// The differences that are problems of the other site.
    pub(super) named_elsewhere: BTreeSet<String>,
}

/// Why the sites are compared. That decides which differences show at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occasion {
    /// Those without a grace.
    Routine,
    /// The ticket is about to move here: all but mere differences, as in a rolling deploy. The former holder will find those.
    Move,
    /// All: the service fails here, and any may be the cause.
    Failing,
}

/// Why a comparison was not made.
pub(super) enum Unmade {
    /// The other site has an older release, or has not been up, which is a problem of its own.
    NoFacts,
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

    /// The next ticket to compare: one that another site holds, that has findings, or whose service fails here.
    pub(super) fn next(
        &mut self,
        now: Instant,
        is_standby: impl Fn(&TicketName) -> bool,
        is_failing: impl Fn(&TicketName) -> bool,
    ) -> Option<TicketName> {
        self.open.retain(|ticket, open| {
            open.is_standby = is_standby(ticket);
            // Many deploys include a move, so a move restarts the deploy's time.
            open.findings
                .retain(|it| open.is_standby || it.is_shown && it.difference.effect != Effect::RunsTwice);
            !open.findings.is_empty()
        });
        self.is_turn_of_open ^= true;
        let open = self.open.keys().filter_map(|it| self.due.get_key_value(it)).min_by_key(|(_, due)| **due);
        let found = open.filter(|(_, due)| self.is_turn_of_open && **due <= now).or_else(|| {
            let later = self
                .due
                .range((self.cursor.take().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
            later.chain(&self.due).take(SEARCHED_MAX).find(|(ticket, due)| {
                self.cursor = Some((*ticket).clone());
                **due <= now && (is_standby(ticket) || is_failing(ticket) || self.open.contains_key(*ticket))
            })
        });
        found.map(|(ticket, _)| ticket.clone())
    }

    /// Takes the result of a comparison. At a standby, a failure that lasts counts as a difference.
    pub(super) fn record(
        &mut self,
        ticket: &TicketName,
        found: Result<Comparison, Unmade>,
        (is_standby, occasion): (bool, Occasion),
        now: Instant,
    ) {
        let Comparison { differences, is_complete, named_elsewhere } =
            found.unwrap_or_else(|why| match why {
                Unmade::Failed(why) if is_standby => {
                    let text = format!(
                        "the comparison with the holder fails ({why}); see the daemons' logs at both sites"
                    );
                    let failure = Difference { name: String::new(), effect: Effect::Differs, text };
                    Comparison { differences: vec![failure], ..Comparison::default() }
                }
                _ => Comparison::default(),
            });
        let fails = is_standby && differences.iter().any(|it| it.effect <= Effect::RunsOtherImage);
        self.due.insert(ticket.clone(), if fails { now } else { now + EVERY });
        let mut before = self.open.remove(ticket).map(|it| it.findings).unwrap_or_default();
        let mut findings = Vec::new();
        for difference in differences {
            let old = before.extract_if(.., |it| it.difference.name == difference.name).next();
            let (since, was_shown) = old.map_or((now, false), |it| (it.since, it.is_shown));
            let is_mutual = matches!(
                difference.effect,
                Effect::Differs | Effect::Lacks | Effect::Breaks | Effect::Endangers
            ) || !is_standby;
            let is_urgent = !difference.name.is_empty()
                && (occasion == Occasion::Failing
                    || occasion == Occasion::Move && difference.effect != Effect::Differs);
            let is_news = !(is_mutual && named_elsewhere.contains(&difference.name))
                && (is_urgent || is_standby && now - since >= grace(difference.effect));
            findings.push(Finding { difference, since, is_shown: was_shown || is_news });
        }
        findings.extend(
            before.into_iter().filter(|it| !is_complete && it.is_shown && !it.difference.name.is_empty()),
        );
        if !findings.is_empty() {
            self.open.insert(ticket.clone(), Open { is_standby, findings });
        }
    }

    pub(super) fn tracks(&self, ticket: &TicketName) -> bool {
        self.due.contains_key(ticket)
    }

    /// The differences that have lasted, as problems of `site`.
    pub(super) fn problems(&self, site: &str) -> Vec<OwnProblem> {
        let all = self
            .open
            .iter()
            .flat_map(|(ticket, open)| open.findings.iter().map(move |it| (ticket, open, it)));
        let shown = all.filter(|(.., it)| it.is_shown);
        shown.map(|(ticket, open, it)| problem(site, ticket, open.is_standby, &it.difference)).collect()
    }

    /// All differences of `tickets` at `site`, however new.
    pub(super) fn differences(&self, site: &str, tickets: &[TicketName]) -> Vec<SiteDifference> {
        let open = tickets.iter().filter_map(|ticket| self.open.get_key_value(ticket));
        let all = open.flat_map(|(ticket, open)| {
            open.findings.iter().map(move |it| (ticket, open.is_standby, &it.difference))
        });
        let told = |(ticket, is_standby, difference): (_, _, &Difference)| {
            let OwnProblem { id, text, .. } = problem(site, ticket, is_standby, difference);
            SiteDifference {
                prevents_move: id == ProblemId::CannotAcquire || difference.effect == Effect::Breaks,
                text,
            }
        };
        all.map(told).collect()
    }
}

fn problem(site: &str, ticket: &TicketName, is_standby: bool, difference: &Difference) -> OwnProblem {
    let Difference { name, effect, text } = difference;
    let (id, lead) = match effect {
        Effect::RunsTwice if is_standby => {
            (ProblemId::RunsWithoutTicket, format!("{site} does not hold {ticket}"))
        }
        Effect::Fails | Effect::RunsOtherImage if is_standby => {
            (ProblemId::CannotAcquire, format!("{site} could not start {ticket}"))
        }
        Effect::Fails | Effect::LikelyFails => {
            (ProblemId::SitesDiffer, format!("{ticket} may not start at {site}"))
        }
        _ => (ProblemId::SitesDiffer, format!("{ticket} may not work at {site}")),
    };
    let (text, quoted) = (shortened(text, TEXT_CHARS_MAX), serde_json::Value::from(&**name));
    let accept = format!(". If this is intended, add `accept = [{quoted}]` to its table in fenced.toml");
    let text = format!("{lead}: {text}{}", if name.is_empty() { "" } else { &accept });
    OwnProblem { detail: name.clone(), ..OwnProblem::new(id, Some(ticket.clone()), text) }
}

/// How long a difference must last to be a problem.
const fn grace(effect: Effect) -> Duration {
    match effect {
        Effect::RunsTwice | Effect::Fails | Effect::RunsOtherImage | Effect::Endangers => Duration::ZERO,
        Effect::LikelyFails => EVERY,
        Effect::Breaks | Effect::Lacks | Effect::Differs => DEPLOY_TAKES,
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    fn found(effect: Option<Effect>) -> Comparison {
        let differences = effect.map(|effect| Difference { name: "x".into(), effect, text: String::new() });
        Comparison { differences: Vec::from_iter(differences), is_complete: true, ..Comparison::default() }
    }

    #[test]
    fn finding_outlasts_a_change_of_holder_until_it_is_disproved() {
        let (mut ledger, db, start) = (Ledger::default(), TicketName::new("db").unwrap(), Instant::now());
        ledger.track([db.clone()].into(), start);
        ledger.record(&db, Ok(found(Some(Effect::Fails))), (true, Occasion::Routine), start);
        let results = [
            Err(Unmade::NoFacts),
            Ok(Comparison::default()),
            Ok(found(Some(Effect::Fails))),
            Ok(found(None)),
        ];
        for (minutes, result) in (1..).zip(results) {
            let now = start + Duration::from_secs(60 * minutes);
            assert_eq!(ledger.next(now, |_| false, |_| false), Some(db.clone()));
            assert_eq!(ledger.problems("lyon")[0].id, ProblemId::SitesDiffer);
            ledger.record(&db, result, (false, Occasion::Routine), now);
        }
        assert!(ledger.problems("lyon").is_empty());
        assert_eq!(ledger.next(start + DEPLOY_TAKES * 2, |_| false, |_| false), None);
    }

    #[test]
    fn failing_service_shows_a_new_difference_at_once_unless_the_other_site_names_it() {
        for (is_failing, named, expected) in [(false, "", 0), (true, "", 1), (true, "x", 0)] {
            let (mut ledger, db) = (Ledger::default(), TicketName::new("db").unwrap());
            let comparison =
                Comparison { named_elsewhere: [named.into()].into(), ..found(Some(Effect::Differs)) };
            ledger.record(
                &db,
                Ok(comparison),
                (false, if is_failing { Occasion::Failing } else { Occasion::Routine }),
                Instant::now(),
            );
            assert_eq!(ledger.problems("lyon").len(), expected);
        }
    }

    /// The first and the last second with a problem, if the first of `count` tickets differs `during` these seconds.
    fn shown(count: usize, effect: Effect, during: Range<u64>) -> Option<(u64, u64)> {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        ledger.track((0..count).map(|it| TicketName::new(&format!("t{it}")).unwrap()).collect(), start);
        let seconds = Vec::from_iter((0..500).step_by(2).filter(|second| {
            let now = start + Duration::from_secs(*second);
            if let Some(ticket) = ledger.next(now, |_| true, |_| false) {
                let differs = ticket.as_str() == "t0" && during.contains(second);
                ledger.record(&ticket, Ok(found(differs.then_some(effect))), (true, Occasion::Routine), now);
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
                    (true, Occasion::Routine),
                    start + Duration::from_secs(*second),
                );
                !ledger.problems("lyon").is_empty()
            })
        };
        assert!((230..300).contains(&shown_at(|| Unmade::Failed("timeout".into())).unwrap()));
        assert_eq!(shown_at(|| Unmade::NoFacts), None);
    }

    #[test]
    fn cure_is_noticed_soon_among_any_number_of_tickets() {
        for count in [1, 100, 10_000] {
            assert!((398..420).contains(&shown(count, Effect::Differs, 0..400).unwrap().1));
        }
    }

    #[test]
    fn what_a_site_lacks_outlives_a_move_there_and_a_deploy_raises_nothing() {
        for (effect, expected) in [(Effect::Breaks, 1), (Effect::Lacks, 1), (Effect::Differs, 0)] {
            let (mut ledger, db, now) = (Ledger::default(), TicketName::new("db").unwrap(), Instant::now());
            ledger.record(&db, Ok(found(Some(effect))), (true, Occasion::Move), now);
            assert_eq!(ledger.differences("lyon", &[db])[0].prevents_move, effect == Effect::Breaks);
            ledger.next(now, |_| false, |_| false);
            assert_eq!(ledger.problems("lyon").len(), expected);
        }
    }
}
