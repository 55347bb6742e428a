//! In a failover of thousands each ticket changes five times within a moment. Readers come last: they are shown the outcome, not every step.

use std::time::Duration;

use tokio::time::Instant;

/// Changed tickets from which on publishing them can wait.
const MANY: usize = 1024;

/// How far readers fall behind at most, but for a commit that runs.
const LAG_MAX: Duration = Duration::from_millis(500);

/// The rush is over when no ticket has changed for so long.
const LULL: Duration = Duration::from_millis(100);

/// When many tickets had changed that are not published, and when the last one did.
#[derive(Debug, Default)]
pub(super) struct Lag(Option<(Instant, Instant)>);

impl Lag {
    /// A ticket has changed; so many are `unpublished` now.
    pub(super) fn changed(&mut self, unpublished: usize, now: Instant) {
        if unpublished >= MANY {
            self.0.get_or_insert((now, now)).1 = now;
        }
    }

    /// Until when publishing is put off, if it is.
    pub(super) fn until(&self) -> Option<Instant> {
        self.0.map(|(first, last)| (first + LAG_MAX).min(last + LULL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_wait_for_a_lull_but_not_for_long() {
        let (mut lag, now) = (Lag::default(), Instant::now());
        lag.changed(MANY - 1, now);
        assert_eq!(lag.until(), None);
        lag.changed(MANY, now);
        assert_eq!(lag.until(), Some(now + LULL));
        lag.changed(MANY, now + LAG_MAX);
        assert_eq!(lag.until(), Some(now + LAG_MAX));
    }
}
