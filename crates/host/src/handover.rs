//! The clause in which a site says when it gives up a dead service.
//!
//! It travels to the other members in the text of a problem, and they count down from it. So it is written and read only here.

use std::time::Duration;

use crate::diagnostic::Period;

const ACT: &str = " the site hands the ticket over, or else restarts the service";
const KEY: &str = " (failover-after)";

/// What follows the cause, for a site that acts `after` so long.
#[must_use]
pub fn clause(after: Duration) -> String {
    let after = Period::from_millis(u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
    if after.get().is_zero() { format!("; now{ACT}") } else { format!("; after {after}{KEY}{ACT}") }
}

/// The time in the [`clause`] of `text`.
#[must_use]
pub fn delay(text: &str) -> Option<Duration> {
    let when = text.rsplit_once(ACT)?.0.rsplit_once("; ")?.1;
    if when == "now" {
        return Some(Duration::ZERO);
    }
    when.strip_prefix("after ")?.strip_suffix(KEY)?.parse().ok().map(Period::get)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_is_read_back() {
        for after in [0, 1500, 90_000].map(Duration::from_millis) {
            assert_eq!(delay(&format!("a; b{}; a failed stop resets the host", clause(after))), Some(after));
        }
        assert_eq!(delay("it is down; after all"), None);
    }
}
