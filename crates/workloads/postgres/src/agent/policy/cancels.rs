//! Notices commits that have stopped waiting for the standby although it lacks them.
//!
//! PostgreSQL reports such a commit as a success if a cancel has ended its wait (`SyncRepWaitForLSN`). Only this server
//! has it then, until the standby catches up.

use std::collections::BTreeMap;

use crate::replication::Waits;
use crate::wal::Lsn;

/// The commits that wait, as a series of observations shows them.
#[derive(Debug, Default)]
pub(crate) struct Cancels {
    waiters: BTreeMap<String, Waiter>,
    /// The flushed position at the last two observations, the earlier first.
    flushed: [Lsn; 2],
    standby: Lsn,
}

#[derive(Clone, Copy, Debug)]
struct Waiter {
    /// The commit's record ends after the first of these positions, and by the second.
    after: Lsn,
    by: Lsn,
    /// Whether it has gone on waiting while the standby stood still. A commit that is confirmed takes a moment to wake.
    is_stalled: bool,
}

impl Cancels {
    /// Returns a position that covers all commits that have been cancelled since the last call, if any have.
    pub(crate) fn observe(&mut self, now: &Waits) -> Option<Lsn> {
        let has_moved = now.standby != self.standby;
        let is_cancelled =
            |it: &Waiter| now.standby <= it.after || (it.is_stalled && !has_moved && now.standby < it.by);
        let ended = self.waiters.iter().filter(|(id, it)| !now.commits.contains(*id) && is_cancelled(it));
        let cancelled = ended.map(|(_, it)| it.by).max().filter(|by| now.standby < *by);
        // A commit may have been flushed just before the last observation, and have begun to wait after it.
        let new = Waiter { after: self.flushed[0], by: now.flushed, is_stalled: false };
        let waiter =
            |id: &String| self.waiters.get(id).map_or(new, |it| Waiter { is_stalled: !has_moved, ..*it });
        self.waiters = now.commits.iter().map(|id| (id.clone(), waiter(id))).collect();
        (self.flushed, self.standby) = ([self.flushed[1], now.flushed], now.standby);
        cancelled
    }

    /// Whether the standby is so far behind that a commit could begin and end its wait between two observations.
    pub(crate) fn is_behind(&self) -> bool {
        self.standby < self.flushed[0]
    }

    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each observation is the waiting commits, the standby's position, and the primary's.
    fn cancelled(series: &[(&str, u64, u64)]) -> Option<u64> {
        let mut cancels = Cancels::default();
        let waits = |(commits, standby, flushed): &(&str, u64, u64)| Waits {
            commits: commits.chars().map(String::from).collect(),
            standby: Lsn(*standby),
            flushed: Lsn(*flushed),
        };
        let idle = [("", 10, 10); 2];
        idle.iter().chain(series).filter_map(|it| cancels.observe(&waits(it))).max().map(|it| it.0)
    }

    #[test]
    fn a_commit_that_ends_without_the_standby_is_cancelled() {
        assert_eq!(cancelled(&[("a", 10, 20), ("", 10, 20)]), Some(20));
        assert_eq!(
            cancelled(&[("a", 15, 20), ("ab", 15, 30), ("b", 15, 30)]),
            Some(20),
            "cut off between two observations"
        );
        let behind = [("", 11, 50), ("", 12, 60), ("a", 13, 70), ("", 14, 80)];
        assert_eq!(cancelled(&behind), Some(70), "the standby moves, but is far behind");
    }

    #[test]
    fn a_commit_that_is_confirmed_or_keeps_waiting_is_not() {
        assert_eq!(cancelled(&[("a", 10, 20), ("", 20, 20)]), None);
        assert_eq!(
            cancelled(&[("ab", 10, 20), ("b", 15, 20), ("b", 15, 20)]),
            None,
            "confirmed just before the cut"
        );
        assert_eq!(cancelled(&[("ab", 15, 20), ("b", 15, 20), ("b", 15, 20)]), None, "seen as it woke");
        assert_eq!(
            cancelled(&[("a", 10, 20), ("ab", 10, 30), ("b", 20, 30)]),
            None,
            "confirmed after a stall"
        );
    }
}
