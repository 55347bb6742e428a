//! Detects the end of a burst of changes. A start, a reload or a failover of thousands of tickets needs
//! several times the memory of the steady state, which can then be returned.

/// The number of ticket changes that frees enough memory to be worth returning: about a megabyte.
const CHANGES_MIN: usize = 1000;

/// Counts changes of tickets.
#[derive(Debug, Default)]
pub(super) struct Burst {
    /// The changes since the last check.
    lately: usize,
    /// The earlier changes of the current burst.
    earlier: usize,
}

impl Burst {
    pub(super) const fn count(&mut self, changes: usize) {
        self.lately += changes;
    }

    /// Returns true once for each burst, after it has ended. Call it about once a second.
    pub(super) fn is_over(&mut self) -> bool {
        let lately = std::mem::take(&mut self.lately);
        let is_over = lately < CHANGES_MIN && self.earlier >= CHANGES_MIN;
        self.earlier = if is_over { 0 } else { self.earlier + lately };
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_over_once_and_not_while_it_lasts() {
        let mut burst = Burst::default();
        let looks = [3, 0, 5000, 5000, 3, 0].map(|changes| {
            burst.count(changes);
            burst.is_over()
        });
        assert_eq!(looks, [false, false, false, false, true, false]);
    }
}
