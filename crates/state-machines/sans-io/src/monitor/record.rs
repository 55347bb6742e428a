//! Derives the state of one service from its recent checks.

use alloc::string::String;

use sitegate_deadman::ActionError;
use sitegate_types::{Boot, Health, Span};

/// How one service is monitored.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// The time between two checks.
    pub every: Span,
    /// How long a restart of the service may take.
    pub start_within: Span,
    /// How long the service may be down before the site gives the ticket up; `None` to keep the ticket.
    pub failover_after: Option<Span>,
}

/// A result that is certain enough to report.
#[derive(Debug, PartialEq, Eq)]
pub enum Liveness {
    /// The service runs.
    Up,
    /// The service is down.
    Down {
        /// The cause.
        why: String,
        /// How long the site waits before it gives the ticket up. It does not wait for a service that nothing
        /// restarts.
        failover_after: Option<Span>,
        /// Whether `failover_after` has passed.
        is_due: bool,
        /// Whether the site restarts the service before it considers a failover.
        restarts_here: bool,
    },
    /// The check gave no result, for this reason.
    Unknown(String),
}

/// The recent checks of one service.
#[derive(Debug, Default)]
pub(super) struct Record {
    /// Checks that have failed since the service was last up.
    failures: u32,
    down_since: Option<Boot>,
    changing_since: Option<Boot>,
    /// Whether the last check found that the service had ended.
    has_ended: bool,
}

impl Record {
    /// Adds the result of a check. A single failure yields no verdict, since the service may be restarting. A
    /// hook's timeout is reported at once.
    pub(super) fn add(
        &mut self,
        now: Boot,
        result: Result<Health, ActionError>,
        timed_out: bool,
        terms: Terms,
    ) -> Option<Liveness> {
        let restarts_here = matches!(result, Ok(Health::Crashed(_)));
        let has_ended = restarts_here || matches!(result, Ok(Health::Ended(_)));
        let had_ended = core::mem::replace(&mut self.has_ended, has_ended);
        let down = |why, failover_after: Option<Span>, lasted| Liveness::Down {
            why,
            failover_after,
            is_due: failover_after.is_some_and(|after| lasted >= after),
            restarts_here,
        };
        let (verdict, is_first_down) = match result {
            Ok(Health::Up) => {
                *self = Self::default();
                return Some(Liveness::Up);
            }
            Ok(Health::Changing(_))
                if now.since(*self.changing_since.get_or_insert(now)) < terms.start_within =>
            {
                return None;
            }
            Ok(Health::Ended(why) | Health::Crashed(why)) if had_ended => {
                (down(why, terms.failover_after.map(|_| Span::ZERO), Span::ZERO), false)
            }
            Ok(Health::Changing(why) | Health::Down(why) | Health::Ended(why) | Health::Crashed(why)) => {
                let lasted = now.since(*self.down_since.get_or_insert(now));
                (down(why, terms.failover_after, lasted), lasted == Span::ZERO)
            }
            Err(why) => {
                self.down_since = None;
                (Liveness::Unknown(why.into()), false)
            }
        };
        self.failures = self.failures.saturating_add(1);
        (timed_out || self.failures > 1 && !is_first_down).then_some(verdict)
    }

    /// Notes that the service's main process has ended. A check that agrees needs no confirmation.
    pub(super) fn note_death(&mut self) {
        self.has_ended = true;
        self.failures = self.failures.max(1);
    }

    /// Whether the last check was the first to fail.
    pub(super) fn needs_confirmation(&self) -> bool {
        self.failures == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdicts for checks a second apart, one letter each: up, changing, down, ended (`x`), crashed (`r`),
    /// error, timeout. In the result, `-` is no verdict, and `F` is a failover, due after 2 s.
    fn verdicts(checks: &str) -> String {
        let mut record = Record::default();
        let terms = Terms {
            every: Span::from_secs(1),
            start_within: Span::from_secs(3),
            failover_after: Some(Span::from_secs(2)),
        };
        let verdict = |(second, check)| {
            let result = match check {
                'u' => Ok(Health::Up),
                'c' => Ok(Health::Changing(String::new())),
                'd' => Ok(Health::Down(String::new())),
                'x' => Ok(Health::Ended(String::new())),
                'r' => Ok(Health::Crashed(String::new())),
                _ => Err(String::new()),
            };
            match record.add(
                Boot(1).plus(Span::from_secs(second)),
                result.map_err(ActionError::new),
                check == 't',
                terms,
            ) {
                None => '-',
                Some(Liveness::Up) => 'u',
                Some(Liveness::Down { restarts_here: true, is_due: true, .. }) => 'r',
                Some(Liveness::Down { failover_after: Some(Span::ZERO), is_due: true, .. }) => 'x',
                Some(Liveness::Down { is_due: true, .. }) => 'F',
                Some(Liveness::Down { .. }) => 'd',
                Some(Liveness::Unknown(_)) => '?',
            }
        };
        (0..).zip(checks.chars()).map(verdict).collect()
    }

    #[test]
    fn one_failure_raises_nothing_and_one_success_ends_everything() {
        assert_eq!(verdicts("ududddu"), "u-u-dFu");
        assert_eq!(verdicts("eueeu"), "-u-?u");
    }

    #[test]
    fn service_has_ended_only_after_two_checks() {
        assert_eq!(verdicts("xuxxudxdxx"), "-u-xu-dFFx");
        assert_eq!(verdicts("rurr"), "-u-r");
    }

    #[test]
    fn a_check_without_an_answer_never_counts_as_down() {
        assert_eq!(verdicts("t"), "?");
        assert_eq!(verdicts("ddtedd"), "-d??-d");
    }

    #[test]
    fn a_restart_may_take_as_long_as_a_start_and_a_crash_loop_is_down() {
        assert_eq!(verdicts("cccu"), "---u");
        assert_eq!(verdicts("ccccc"), "----d");
        assert_eq!(verdicts("dcd"), "--F");
    }
}
