//! Decides which occurrences of a repeating failure are logged.

use std::time::{Duration, Instant};

/// The pause before the first summary. Each later pause is twice as long.
const SUMMARY_FIRST: Duration = Duration::from_secs(60);
/// The longest pause between summaries.
const SUMMARY_MAX: Duration = Duration::from_secs(3600);
/// How many different reasons are logged at once. Further ones only appear in summaries.
const REASONS_MAX: usize = 8;

/// A run of failures of one operation. Each reason is logged once; after that, summaries follow at growing
/// intervals.
#[derive(Debug, Default)]
pub struct Repeats {
    /// Failures that stop within this time are not logged at all.
    grace: Duration,
    since: Option<Instant>,
    failures: u64,
    reasons: Vec<String>,
    /// When the next summary is due, and the pause that leads to it.
    summary: Option<(Instant, Duration)>,
}

/// The figures to log about a run of failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tally {
    /// Failures so far.
    pub failures: u64,
    /// Seconds since the first failure.
    pub for_s: u64,
}

impl Repeats {
    /// Stays quiet until failures have lasted for `grace`.
    #[must_use]
    pub fn with_grace(grace: Duration) -> Self {
        Self { grace, ..Self::default() }
    }

    /// Counts a failure. Returns the tally if this one should be logged.
    pub fn failed(&mut self, why: &str, now: Instant) -> Option<Tally> {
        self.failures += 1;
        let lasted = now.saturating_duration_since(*self.since.get_or_insert(now));
        if lasted < self.grace {
            return None;
        }
        let (due, pause) = *self.summary.get_or_insert((now + SUMMARY_FIRST, SUMMARY_FIRST));
        if now >= due {
            let pause = (pause * 2).min(SUMMARY_MAX);
            self.summary = Some((now + pause, pause));
        } else if self.reasons.len() < REASONS_MAX && !self.reasons.iter().any(|known| known == why) {
            self.reasons.push(why.to_owned());
        } else {
            return None;
        }
        Some(Tally { failures: self.failures, for_s: lasted.as_secs() })
    }

    /// Ends the run. Returns how many failures it had.
    pub fn succeeded(&mut self) -> u64 {
        std::mem::replace(self, Self::with_grace(self.grace)).failures
    }
}
