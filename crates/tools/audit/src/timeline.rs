//! A group's states over time.

use sitegate_api::recovery::{Availability, GroupState};

use crate::report::{Period, Totals};

/// Each state with the time at which it began. Before the first, the state is unknown.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timeline(Vec<(u64, GroupState)>);

impl Timeline {
    /// A clock that is set back does not reorder the states.
    pub(crate) fn push(&mut self, at_ms: u64, state: GroupState) {
        let (last_ms, last) = self.0.last().copied().unwrap_or_default();
        if state != last {
            self.0.push((at_ms.max(last_ms), state));
        }
    }

    /// Down during these `outages`, and otherwise unknown.
    pub(crate) fn of_outages(outages: impl Iterator<Item = Period>) -> Self {
        let mut timeline = Self::default();
        for (since_ms, until_ms) in outages {
            timeline.push(since_ms, GroupState { availability: Availability::Down, ..GroupState::default() });
            timeline.push(until_ms, GroupState::default());
        }
        timeline
    }

    /// At each time, the worst state that any of `all` knows.
    pub(crate) fn merged(all: &[&Self]) -> Self {
        let points = all
            .iter()
            .enumerate()
            .flat_map(|(index, it)| it.0.iter().map(move |(at_ms, state)| (*at_ms, index, state)));
        let mut points = Vec::from_iter(points);
        points.sort_by_key(|(at_ms, ..)| *at_ms);
        let (mut merged, mut current) = (Self::default(), vec![GroupState::default(); all.len()]);
        for moment in points.chunk_by(|one, other| one.0 == other.0) {
            moment.iter().for_each(|(_, index, state)| current[*index] = **state);
            merged.push(moment[0].0, current.iter().copied().max().unwrap_or_default());
        }
        merged
    }

    /// The last state in which the group was up during `period`.
    pub(crate) fn last_up(&self, (since_ms, until_ms): Period) -> Option<GroupState> {
        let first = self.0.partition_point(|(at_ms, _)| *at_ms <= since_ms).saturating_sub(1);
        let end = self.0.partition_point(|(at_ms, _)| *at_ms < until_ms);
        self.0.get(first..end)?.iter().map(|(_, state)| *state).rfind(|it| it.availability.is_up())
    }

    /// The whole `period`, in spans of one availability.
    pub(crate) fn spans(&self, (since_ms, until_ms): Period) -> Vec<(Period, Availability)> {
        let begins = [(0, Availability::Unknown)]
            .into_iter()
            .chain(self.0.iter().map(|(at_ms, it)| (*at_ms, it.availability)));
        let ends = self.0.iter().map(|(at_ms, _)| *at_ms).chain([u64::MAX]);
        let mut spans: Vec<(Period, Availability)> = Vec::new();
        for ((begin, availability), end) in begins.zip(ends) {
            let span = (begin.max(since_ms), end.min(until_ms));
            match spans.last_mut() {
                _ if span.0 >= span.1 => {}
                Some((last, before)) if *before == availability => last.1 = span.1,
                _ => spans.push((span, availability)),
            }
        }
        spans
    }
}

pub(crate) fn totals(spans: &[(Period, Availability)]) -> Totals {
    let lengths =
        |wanted| spans.iter().filter(move |(_, it)| *it == wanted).map(|((begin, end), _)| end - begin);
    Totals {
        protected_ms: lengths(Availability::Protected).sum(),
        unprotected_ms: lengths(Availability::Unprotected).sum(),
        manual_ms: lengths(Availability::Manual).sum(),
        down_ms: lengths(Availability::Down).sum(),
        unknown_ms: lengths(Availability::Unknown).sum(),
        off_ms: lengths(Availability::Off).sum(),
        longest_down_ms: lengths(Availability::Down).max(),
        longest_unknown_ms: lengths(Availability::Unknown).max(),
    }
}
