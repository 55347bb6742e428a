//! How long a standby needs to apply what it has received. A promotion has to wait for that. No I/O.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The longest backlog with which a standby is ready, and for which a working primary is stopped.
pub const APPLY_WITHIN: Duration = Duration::from_secs(10);
/// The shortest measurement of the speed.
pub const MEASURE_FOR: Duration = Duration::from_secs(1);

/// The positions that a standby has applied since it last had no backlog, for the last [`APPLY_WITHIN`].
#[derive(Debug, Default)]
pub struct Backlog(VecDeque<(Instant, u64)>);

impl Backlog {
    /// Takes the standby's position and the distance to the end of what it has received. Returns the time that it
    /// needs at its recent speed. One that stands still needs at least as long as it has stood.
    pub fn observe(&mut self, now: Instant, applied: u64, pending: u64) -> Duration {
        let samples = &mut self.0;
        if pending == 0 || samples.back().is_some_and(|(_, last)| *last > applied) {
            samples.clear();
        }
        if pending > 0 && samples.back().is_none_or(|(_, last)| *last < applied) {
            samples.push_back((now, applied));
        }
        while samples.get(1).is_some_and(|(at, _)| now - *at >= APPLY_WITHIN) {
            samples.pop_front();
        }
        match samples.front().map(|(at, first)| (now - *at, applied - first)) {
            Some((lasted, gained)) if lasted >= MEASURE_FOR => {
                time_for(pending, gained, lasted).unwrap_or(lasted)
            }
            _ => Duration::ZERO,
        }
    }
}

/// The time for `pending`, at the speed of `gained` in `lasted`; `None` if nothing was gained.
#[must_use]
pub fn time_for(pending: u64, gained: u64, lasted: Duration) -> Option<Duration> {
    let millis = (lasted.as_millis() * u128::from(pending)).checked_div(gained.into())?;
    Some(Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The estimates in seconds, for observations a second apart.
    fn estimates(observations: impl IntoIterator<Item = (u64, u64)>) -> Vec<u64> {
        let began = Instant::now();
        let mut backlog = Backlog::default();
        let estimate = |(second, (applied, pending))| {
            backlog.observe(began + Duration::from_secs(second), applied, pending).as_secs()
        };
        (0..).zip(observations).map(estimate).collect()
    }

    #[test]
    fn backlog_time_follows_the_recent_speed() {
        assert_eq!(estimates([(0, 600), (10, 590), (20, 580), (600, 0)]), [0, 59, 58, 0]);
        assert_eq!(estimates([(0, 2), (100, 2), (200, 3)]), [0, 0, 0], "a busy standby that keeps up");
        assert_eq!(estimates([(7, 50); 4]), [0, 1, 2, 3], "a standby that stands still");
        let slowed =
            estimates((0..30).map(|second| (if second < 5 { second * 1000 } else { 4000 + second }, 100)));
        assert_eq!((slowed[4], slowed[29]), (0, 100));
    }
}
