//! What a series of checks says about one service.

use std::time::Duration;

use sitegate_backend::Health;
use tokio::time::Instant;

/// A result that is certain enough to report.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Up,
    /// Why the service is down, and for how long every check has said so.
    Down(String, Duration),
    /// Why it is down, after two checks in a row have found that nothing restarts it.
    Ended(String),
    /// Why the check gives no answer.
    Unknown(String),
}

/// The recent checks of one service.
#[derive(Debug, Default)]
pub(super) struct Record {
    /// Checks that have failed since the service was last up.
    failures: u32,
    down_since: Option<Instant>,
    changing_since: Option<Instant>,
    /// Whether the last check has found it ended.
    has_ended: bool,
}

impl Record {
    /// Adds the result of a check. One failure proves nothing, except that a hook has timed out: the service may be restarting. A
    /// service may take `start_within` to come up again.
    pub(super) fn add(
        &mut self,
        now: Instant,
        result: Result<Health, String>,
        timed_out: bool,
        start_within: Duration,
    ) -> Option<Verdict> {
        let had_ended = std::mem::replace(&mut self.has_ended, matches!(result, Ok(Health::Ended(_))));
        let verdict = match result {
            Ok(Health::Up) => {
                *self = Self::default();
                return Some(Verdict::Up);
            }
            Ok(Health::Changing(_)) if now - *self.changing_since.get_or_insert(now) < start_within => {
                return None;
            }
            Ok(Health::Ended(why)) if had_ended => Verdict::Ended(why),
            Ok(Health::Changing(why) | Health::Down(why) | Health::Ended(why)) => {
                Verdict::Down(why, now - *self.down_since.get_or_insert(now))
            }
            Err(why) => {
                self.down_since = None;
                Verdict::Unknown(why)
            }
        };
        let is_first_down = matches!(verdict, Verdict::Down(_, Duration::ZERO));
        self.failures = self.failures.saturating_add(1);
        (timed_out || self.failures > 1 && !is_first_down).then_some(verdict)
    }

    /// Whether the last check was the first to fail.
    pub(super) fn needs_confirmation(&self) -> bool {
        self.failures == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdicts on checks a second apart, a letter each: up, changing, down, ended (`x`), error, timeout; `-` for no verdict.
    fn verdicts(checks: &str) -> String {
        let (mut record, start) = (Record::default(), Instant::now());
        let verdict = |(second, check)| {
            let result = match check {
                'u' => Ok(Health::Up),
                'c' => Ok(Health::Changing(String::new())),
                'd' => Ok(Health::Down(String::new())),
                'x' => Ok(Health::Ended(String::new())),
                _ => Err(String::new()),
            };
            match record.add(
                start + Duration::from_secs(second),
                result,
                check == 't',
                Duration::from_secs(3),
            ) {
                None => "-".to_owned(),
                Some(Verdict::Up) => "u".to_owned(),
                Some(Verdict::Down(_, lasted)) => lasted.as_secs().to_string(),
                Some(Verdict::Ended(_)) => "x".to_owned(),
                Some(Verdict::Unknown(_)) => "?".to_owned(),
            }
        };
        (0..).zip(checks.chars()).map(verdict).collect()
    }

    #[test]
    fn one_failure_raises_nothing_and_one_success_ends_everything() {
        assert_eq!(verdicts("ududddu"), "u-u-12u");
        assert_eq!(verdicts("eueeu"), "-u-?u");
    }

    #[test]
    fn a_service_has_ended_only_if_two_checks_in_a_row_say_so() {
        assert_eq!(verdicts("xuxxudxdxx"), "-u-xu-123x");
    }

    #[test]
    fn a_check_without_an_answer_never_counts_as_down() {
        assert_eq!(verdicts("t"), "?");
        assert_eq!(verdicts("ddtedd"), "-1??-1");
    }

    #[test]
    fn a_restart_may_take_as_long_as_a_start_and_a_crash_loop_is_down() {
        assert_eq!(verdicts("cccu"), "---u");
        assert_eq!(verdicts("ccccc"), "----1");
        assert_eq!(verdicts("dcd"), "--2");
    }
}
