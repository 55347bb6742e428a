//! Which service is checked next, and when.

use alloc::collections::BTreeSet;

use sitegate_types::{Boot, Name, Span};

/// The shortest time between the starts of two checks: at most 40 a second, however many services there are.
const GAP: Span = Span::from_millis(25);
/// How many checks run at once. Only hooks that hang reach this limit.
const AT_ONCE: usize = 32;

/// A check's position in the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// When the check is due.
    pub at: Boot,
    /// Whether the check overtakes overdue routine checks, because it confirms a first failure or follows a
    /// start.
    pub is_urgent: bool,
}

/// The checks that wait for their turn.
#[derive(Debug, Default)]
pub struct Schedule {
    routine: BTreeSet<(Boot, Name)>,
    urgent: BTreeSet<(Boot, Name)>,
    not_before: Option<Boot>,
    running: usize,
}

impl Schedule {
    /// Schedules a check.
    pub fn add(&mut self, turn: Turn, resource: Name) {
        self.queue(turn).insert((turn.at, resource));
    }

    /// Withdraws a check that has not begun.
    pub fn remove(&mut self, turn: Turn, resource: Name) {
        self.queue(turn).remove(&(turn.at, resource));
    }

    /// When [`pop`](Self::pop) will return a service; `None` if none is scheduled, or too many checks are
    /// running.
    #[must_use]
    pub fn due(&self) -> Option<Boot> {
        let first = self.routine.first().into_iter().chain(self.urgent.first()).map(|(at, _)| *at).min();
        first.filter(|_| self.running < AT_ONCE).map(|at| self.not_before.map_or(at, |limit| limit.max(at)))
    }

    /// The service to check now. Each must be followed by one call of [`ended`](Self::ended).
    pub fn pop(&mut self, now: Boot) -> Option<Name> {
        self.due().filter(|due| *due <= now)?;
        let is_urgent = self.urgent.first().is_some_and(|(at, _)| *at <= now);
        let (_, resource) = self.queue(Turn { at: now, is_urgent }).pop_first()?;
        self.not_before = Some(now.plus(GAP));
        self.running += 1;
        Some(resource)
    }

    /// Frees the slot of a check that has ended.
    pub fn ended(&mut self) {
        self.running -= 1;
    }

    fn queue(&mut self, turn: Turn) -> &mut BTreeSet<(Boot, Name)> {
        if turn.is_urgent { &mut self.urgent } else { &mut self.routine }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_due(at: Boot) -> Schedule {
        let mut schedule = Schedule::default();
        for number in 0..10_000 {
            schedule.add(Turn { at, is_urgent: false }, Name::new(&alloc::format!("t{number}")).unwrap());
        }
        schedule
    }

    /// How many checks begin in `ms`, if each ends at once or never.
    fn begun(ms: u64, ends: bool) -> usize {
        let start = Boot(1);
        let mut schedule = all_due(start);
        let begins = |elapsed: &u64| {
            let begins = schedule.pop(start.plus(Span::from_millis(*elapsed))).is_some();
            if begins && ends {
                schedule.ended();
            }
            begins
        };
        (0..ms).filter(begins).count()
    }

    #[test]
    fn ten_thousand_services_cause_no_fork_storm() {
        assert_eq!(begun(1000, true), 40);
        assert_eq!(begun(10_000, false), AT_ONCE);
    }

    #[test]
    fn a_failure_is_confirmed_before_overdue_routine_checks() {
        let start = Boot(1);
        let mut schedule = all_due(start);
        let db = Name::new("db").unwrap();
        let at = start.plus(Span::from_secs(2));
        schedule.add(Turn { at, is_urgent: true }, db.clone());
        assert_ne!(schedule.pop(start), Some(db.clone()));
        assert_eq!(schedule.pop(at), Some(db));
    }
}
