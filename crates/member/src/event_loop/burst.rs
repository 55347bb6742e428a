//! A start, a reload or a failover of thousands of tickets needs several times the memory that holding them does. This tells when
//! that is over.

/// Changes of tickets that leave enough free memory behind to be worth giving back: about a megabyte.
const CHANGES_MIN: usize = 1000;

/// Counts changes of tickets.
#[derive(Debug, Default)]
pub(super) struct Burst {
    /// Since the last look.
    lately: usize,
    /// Before that, since the last burst was over.
    earlier: usize,
}

impl Burst {
    pub(super) const fn count(&mut self, changes: usize) {
        self.lately += changes;
    }

    /// To be asked every second or so. True once for each burst, when things have calmed down.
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
