//! How often one caller may ask, and how many may watch: no dashboard must keep an operator from an answer.

use std::num::NonZeroU32;
use std::time::Duration;

use governor::clock::{Clock, MonotonicClock};
use governor::middleware::NoOpMiddleware;
use governor::state::keyed::HashMapStateStore;
use governor::{Quota, RateLimiter};

use super::permits::{Permit, Permits};
use super::who::Who;

/// Requests a second of one caller, in the long run.
const RATE: NonZeroU32 = NonZeroU32::new(200).unwrap();
/// Requests at once of one that has been quiet.
const BURST: NonZeroU32 = NonZeroU32::new(1000).unwrap();
/// Callers that are remembered; more come only from a certificate for each.
const CALLERS_MAX: usize = 1000;
/// Watches of one caller. Each keeps one of the caller's connections.
const WATCHES_MAX: usize = 16;
/// Those of them that do not depend on other callers.
const WATCHES_RESERVED: usize = 2;

type Limiter = RateLimiter<Who, HashMapStateStore<Who>, MonotonicClock, NoOpMiddleware<std::time::Instant>>;

/// Counts requests of each caller, and watchers.
#[derive(Debug)]
pub struct Limits {
    requests: Limiter,
    watches: Permits,
}

impl Default for Limits {
    fn default() -> Self {
        let quota = Quota::per_second(RATE).allow_burst(BURST);
        let requests = RateLimiter::new(quota, HashMapStateStore::default(), MonotonicClock);
        Self { requests, watches: Permits::new(WATCHES_RESERVED, WATCHES_MAX) }
    }
}

impl Limits {
    /// Counts a request of `who`.
    ///
    /// # Errors
    /// How long to wait, if there were too many.
    pub(super) fn count(&self, who: &Who) -> Result<(), Duration> {
        if self.requests.len() > CALLERS_MAX {
            self.requests.retain_recent();
        }
        self.requests.check_key(who).map_err(|not_until| not_until.wait_time_from(MonotonicClock.now()))
    }

    /// A permit for another watch of `who`, if there is one.
    pub(super) fn watch(&self, who: &Who) -> Option<Permit> {
        self.watches.try_take(who)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_too_often_keeps_nobody_else_from_asking() {
        let limits = Limits::default();
        let (dashboard, operator) = (Who::Local { uid: 1000 }, Who::Local { uid: 0 });
        let refused = (0..=2 * BURST.get()).find_map(|_| limits.count(&dashboard).err());
        assert!(refused.is_some_and(|wait| wait < Duration::from_secs(1)), "{refused:?}");
        assert_eq!(limits.count(&operator), Ok(()));
    }
}
