//! One group's part of the report, and its verdict.

use std::collections::BTreeMap;

use sitegate_api::Event;
use sitegate_api::recovery::{DrillOutcome, Objectives};
use sitegate_config::{Formation, Terms};
use sitegate_member::events::time;
use sitegate_protocol::TicketName;

use crate::changes;
use crate::chronicle::Chronicle;
use crate::report::{Change, Direction, Group, Kind, Period, Totals, Verdict};
use crate::summary::{counted, summary};
use crate::timeline::{Timeline, totals};

/// What the journals show of all groups.
pub(crate) struct Evidence<'e> {
    pub(crate) formation: &'e Formation,
    pub(crate) chronicles: &'e [Chronicle],
    pub(crate) transfers: &'e BTreeMap<String, Vec<Event>>,
    pub(crate) ended_by: &'e BTreeMap<(String, u64), String>,
    pub(crate) period: Period,
}

impl Evidence<'_> {
    /// The group of `head`, whose timelines are at `index`.
    pub(crate) fn group(&self, index: usize, head: &TicketName) -> Group {
        let (terms, ticket) = (&self.formation.tickets[head], head.to_string());
        let tickets =
            Vec::from_iter(self.formation.dependencies.with_followers(head).map(ToString::to_string));
        let states = Timeline::merged(&Vec::from_iter(self.chronicles.iter().map(|it| &it.timelines[index])));
        let drills = changes::drills(
            self.chronicles.iter().flat_map(|it| &it.drills).filter(|it| it.ticket == ticket),
        );
        let transfers = self.transfers.get(&ticket).map(Vec::as_slice).unwrap_or_default();
        let ended_by = |token| self.ended_by.get(&(ticket.clone(), token)).cloned();
        let mut changes = changes::list(transfers, &drills, &states, ended_by);
        let last_tests = self.directions(terms, &tickets, &changes);
        // Only afterwards is it known that an unreachable holder was down.
        let outages = Timeline::of_outages(changes.iter().filter_map(|it| it.outage));
        let spans = Timeline::merged(&[&states, &outages]).spans(self.period);
        changes.retain(|it| it.at_ms >= self.period.0);
        changes.iter_mut().for_each(|it| it.verdict = changes::verdict(it, terms.objectives));
        let totals = totals(&spans);
        let (verdict, reasons) = judge(terms.objectives, &changes, &last_tests, &totals);
        let followers = tickets[1..].to_vec();
        let objectives = terms.objectives;
        let group = Group {
            ticket,
            followers,
            objectives,
            verdict,
            reasons,
            summary: String::new(),
            time: totals,
            changes,
            last_tests,
            spans,
        };
        Group { summary: summary(&group), ..group }
    }

    fn directions(&self, terms: &Terms, tickets: &[String], changes: &[Change]) -> Vec<Direction> {
        let sites = Vec::from_iter(
            terms.order.iter().filter(|it| !terms.never.contains(it)).map(ToString::to_string),
        );
        let pairs = sites
            .iter()
            .flat_map(|from| sites.iter().filter(move |to| *to != from).map(move |to| (from, to)));
        let direction = |(from, to): (&String, &String)| {
            let drills = changes.iter().filter(|it| it.from == *from && it.to.as_ref() == Some(to));
            let last =
                drills.filter_map(|it| it.drill.as_ref()).rfind(|it| it.outcome >= DrillOutcome::Failed);
            let timers = [terms.expire, terms.acquire_after].map(|it| it.as_millis());
            // A drill runs the fence plan of one site, and the start of the other.
            let plan_changed = last.and_then(|it| {
                match [from, to].map(|site| self.has_plan_changed(site, tickets, it.began_ms)) {
                    [Some(true), _] | [_, Some(true)] => Some(true),
                    [one, other] => one.and(other),
                }
            });
            Direction {
                from: from.clone(),
                to: to.clone(),
                at: last.map(|it| time::format(it.began_ms)),
                passed: last.map(|it| it.outcome == DrillOutcome::Passed),
                plan_changed,
                timers_changed: last
                    .filter(|it| it.expire_ms > 0)
                    .map(|it| [it.expire_ms, it.acquire_after_ms].map(u128::from) != timers),
            }
        };
        pairs.map(direction).collect()
    }

    fn has_plan_changed(&self, site: &str, tickets: &[String], since_ms: u64) -> Option<bool> {
        let plans = &self.chronicles.iter().find(|it| it.member == site)?.plans;
        let (then, now) = (&plans.iter().rfind(|(at_ms, _)| *at_ms <= since_ms)?.1, &plans.last()?.1);
        (!then.is_empty() && !now.is_empty()).then(|| tickets.iter().any(|it| then.get(it) != now.get(it)))
    }
}

/// The objectives are met only if a drill or a failover has shown it, and nothing puts it in doubt.
fn judge(
    objectives: Objectives,
    changes: &[Change],
    tests: &[Direction],
    totals: &Totals,
) -> (Option<Verdict>, Vec<String>) {
    if objectives.is_empty() {
        return (None, Vec::new());
    }
    let count = |kinds: &[Kind], verdict| {
        changes.iter().filter(|it| kinds.contains(&it.kind) && it.verdict == Some(verdict)).count()
    };
    let late = |ms: Option<u64>| ms.filter(|ms| objectives.is_late(*ms)).map(time::downtime);
    let slow = [
        (Kind::Drill, "drill"),
        (Kind::Failover, "failover"),
        (Kind::Move, "move"),
        (Kind::Restart, "restart"),
    ];
    let slow = slow.into_iter().filter_map(|(kind, noun)| {
        let count = count(&[kind], Verdict::Missed);
        (count > 0).then(|| format!("{} took too long", counted(count, noun)))
    });
    let missed =
        Vec::from_iter(slow.chain(late(totals.longest_down_ms).map(|it| format!("an outage lasted {it}"))));
    if !missed.is_empty() {
        return (Some(Verdict::Missed), missed);
    }
    let unmeasured = count(&[Kind::Failover], Verdict::Unknown);
    let failed = tests.iter().filter(|it| it.passed == Some(false));
    let doubts = [
        (count(&[Kind::Drill, Kind::Failover], Verdict::Met) == 0)
            .then(|| "no drill or failover has shown it".to_owned()),
        (unmeasured > 0)
            .then(|| format!("the cost of {} is not known well enough", counted(unmeasured, "failover"))),
        late(totals.longest_unknown_ms).map(|it| format!("the journals have a gap of {it}")),
    ];
    let failed = failed.map(|it| format!("the last drill from {} to {} has failed", it.from, it.to));
    let doubts = Vec::from_iter(failed.chain(doubts.into_iter().flatten()));
    (Some(if doubts.is_empty() { Verdict::Met } else { Verdict::Unknown }), doubts)
}
