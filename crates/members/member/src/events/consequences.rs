//! Ties the events of problems to the beginning of their cause, so that people read one line.

use std::collections::BTreeMap;

use sitegate_api::{Event, EventKind, Incident, Problem, Severity};

use super::time;

/// How far apart two members may notice that an unreachable holder has lost its last ticket, in ms.
const CONTINUES_WITHIN_MS: u64 = 5000;

/// Sets `incident` and `part_of` in `events`, which are sorted by time.
pub(super) fn mark(events: &mut [Event]) {
    let problems = Vec::from_iter(
        events.iter().enumerate().filter_map(|(index, it)| Some((index, it, it.problem.as_ref()?))),
    );
    // For each occurrence, the event that stands for it.
    let mut lines: BTreeMap<&String, usize> = BTreeMap::new();
    let mut parts = BTreeMap::new();
    let mut absences: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &(index, event, problem) in &problems {
        if event.kind == EventKind::ProblemBegan {
            lines.entry(&problem.occurrence).or_insert(index);
        }
        if problem.id.is_absence() {
            absences.entry(&problem.member).or_default().push((index, event, problem));
        }
    }
    for pair in absences.values().flat_map(|all| all.windows(2)) {
        let (mut ended, mut began) = (pair[0], pair[1]);
        if ended.1.kind == EventKind::ProblemBegan {
            std::mem::swap(&mut ended, &mut began);
        }
        let is_continued = (&ended.1.kind, &began.1.kind)
            == (&EventKind::ProblemEnded, &EventKind::ProblemBegan)
            && ended.2.severity == Severity::Critical
            && began.2.severity == Severity::Warning
            && at_ms(ended.1).abs_diff(at_ms(began.1)) < CONTINUES_WITHIN_MS;
        if let Some(&line) = lines.get(&ended.2.occurrence).filter(|_| is_continued) {
            lines.insert(&began.2.occurrence, line);
            parts.extend([(ended.0, line), (began.0, line)]);
        }
    }
    // A problem may be noticed before its cause, or outlast it.
    let causes = problems
        .iter()
        .rev()
        .filter_map(|(_, _, it)| Some((&it.occurrence, *lines.get(it.caused_by.as_ref()?)?)));
    let causes: BTreeMap<&String, usize> = causes.collect();
    let mut consequences: BTreeMap<usize, BTreeMap<&String, &Problem>> =
        parts.values().map(|it| (*it, BTreeMap::new())).collect();
    for &(index, _, problem) in &problems {
        // Two problems that members saw as each other's cause must not both disappear.
        let has_no_cause = |line: &&usize| {
            events[**line].problem.as_ref().is_some_and(|it| !causes.contains_key(&it.occurrence))
        };
        if let Some(&line) = causes.get(&problem.occurrence).filter(has_no_cause) {
            parts.insert(index, line);
            consequences.entry(line).or_default().insert(&problem.occurrence, problem);
        }
    }
    let texts = Vec::from_iter(
        consequences.into_iter().map(|(line, all)| (line, summary(&events[line], all.into_values()))),
    );
    for (line, text) in texts {
        events[line].incident = Some(Box::new(Incident { down_ms: None, at_least: false, text }));
    }
    for (index, line) in parts {
        let id = events[line].id.clone();
        events[index].part_of.get_or_insert(id);
    }
}

fn at_ms(event: &Event) -> u64 {
    time::parse(&event.at).unwrap_or_default()
}

fn summary<'p>(cause: &Event, consequences: impl ExactSizeIterator<Item = &'p Problem>) -> String {
    let others = consequences.len().saturating_sub(1);
    let Some(worst) =
        consequences.min_by_key(|it| (it.severity == Severity::Warning, &it.started_at, &it.ticket))
    else {
        return cause.text.clone();
    };
    let more = if others > 0 { format!(", and {others} more") } else { String::new() };
    format!("{}; as a result, {}{more}", cause.text, worst.headline())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::events::problems::{changes, example};

    #[test]
    fn a_dead_holder_is_one_line_until_it_returns() {
        let holder = example("holder-unreachable", "paris", None);
        let member = example("member-unreachable", "paris", None);
        let unrelated = example("certificate-expiring", "lyon", None);
        let early = example("replica-degraded", "lyon", None);
        let states = [
            vec![],
            vec![early],
            vec![
                holder.clone(),
                example("ticket-not-running", "paris", Some(&holder)),
                example("replica-degraded", "lyon", Some(&holder)),
            ],
            vec![member.clone(), unrelated.clone(), example("replica-degraded", "lyon", Some(&member))],
            vec![unrelated],
        ];
        let of_step = |(pair, second): (&[Vec<Problem>], u64)| {
            changes(&pair[0], &pair[1], &time::format(second * 30_000))
        };
        let mut events = Vec::from_iter(states.windows(2).zip(0..).flat_map(of_step));
        mark(&mut events);
        let shown = events
            .into_iter()
            .filter(|it| it.part_of.is_none())
            .map(|it| it.incident.map_or(it.text, |it| it.text));
        assert_eq!(
            Vec::from_iter(shown),
            [
                "critical: holder-unreachable; as a result, db is not running, and 1 more",
                "warning: certificate-expiring",
                "resolved: member-unreachable"
            ]
        );
    }
}
