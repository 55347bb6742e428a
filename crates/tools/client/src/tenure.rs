//! A lease, as the fence daemon knows it.

use std::time::Duration;

use sitegate_fence_client::wire::{Boot, Deadline, Now, Raw, Token};
use sitegate_host::clock::{boot_ns, raw_ns};

/// This site's lease on a ticket. Each renewal moves its deadline forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    /// The fencing token. It is greater than that of every earlier lease at any site.
    pub token: Token,
    /// When the fence daemon fences unless the lease is renewed. The deadline has passed as soon as either of
    /// its two clocks reaches it.
    pub deadline: Deadline,
}

impl Tenure {
    /// Whether the deadline still lies ahead.
    #[must_use]
    pub fn is_valid(&self, now: Now) -> bool {
        !self.deadline.has_passed(now)
    }

    /// The time until the deadline; zero once it has passed.
    #[must_use]
    pub fn remaining(&self, now: Now) -> Duration {
        Duration::from_nanos(self.deadline.remaining(now).as_nanos())
    }
}

/// The current time on both clocks: `CLOCK_BOOTTIME` and `CLOCK_MONOTONIC_RAW`.
#[must_use]
pub fn now() -> Now {
    Now { boot: Boot(boot_ns()), raw: Raw(raw_ns()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_ends_on_either_clock() {
        let tenure = Tenure { token: Token(1), deadline: Deadline { boot: Boot(100), raw: Raw(50) } };
        assert!(tenure.is_valid(Now { boot: Boot(99), raw: Raw(49) }));
        assert!(!tenure.is_valid(Now { boot: Boot(100), raw: Raw(0) }));
        assert!(!tenure.is_valid(Now { boot: Boot(0), raw: Raw(50) }));
        assert_eq!(tenure.remaining(Now { boot: Boot(90), raw: Raw(45) }), Duration::from_nanos(5));
        assert!(tenure.is_valid(now()) == (now().boot.0 < 100 && now().raw.0 < 50));
    }
}
