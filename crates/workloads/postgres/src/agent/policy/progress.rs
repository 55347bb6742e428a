//! When a primary stops waiting for its standby.

use std::time::Duration;

use tokio::time::Instant;

use crate::replication::Sending;
use crate::wal::Lsn;

/// How long a connection must be closed to count: longer than the pause between two passes, so that two of
/// them see it.
const CLOSED_AFTER: Duration = Duration::from_millis(150);

/// A commit that waits so long for WAL that the standby has flushed waits for its replay.
const WAKES_WITHIN: Duration = Duration::from_secs(1);

/// The standby as a series of observations shows it.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) last: Option<Sending>,
    /// How far the standby had flushed when it was last seen. A slot that was created again would understate
    /// the lag.
    standby: Option<Lsn>,
    /// When the standby was last seen to advance, or to lack nothing.
    progressed_at: Instant,
    disconnected_since: Option<Instant>,
    /// When the oldest waiting commit was first seen, and the primary's position then.
    waiter: Option<(Instant, Lsn)>,
    /// Whether commits wait for the standby's replay, as with `remote_apply`, which any session can set.
    awaits_replay: bool,
}

impl Progress {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            last: None,
            standby: None,
            progressed_at: now,
            disconnected_since: None,
            waiter: None,
            awaits_replay: false,
        }
    }

    pub(crate) fn observe(&mut self, now: Instant, sending: Sending) {
        let is_progress = |standby: Lsn| {
            self.last.is_none_or(|before| {
                standby >= before.flushed || Some(standby) > before.standby.or(before.slot)
            })
        };
        if sending.standby.is_some_and(is_progress) {
            self.progressed_at = now;
        }
        self.disconnected_since = sending.standby.is_none().then(|| self.disconnected_since.unwrap_or(now));
        self.standby = sending.standby.or(self.standby).or(sending.slot);
        let known = self.waiter.filter(|_| self.last.is_some_and(|before| before.waiter == sending.waiter));
        self.waiter = sending.waiter.map(|_| known.unwrap_or((now, sending.flushed)));
        self.awaits_replay |= known.is_some_and(|(since, flushed)| {
            now - since > WAKES_WITHIN && self.last.is_some_and(|before| before.standby >= Some(flushed))
        });
        self.last = Some(sending);
    }

    /// How long the oldest commit has waited for the standby.
    pub(crate) fn waited(&self, now: Instant) -> Duration {
        self.waiter.map(|(since, _)| now - since).unwrap_or_default()
    }

    /// The position up to which the standby keeps no commit waiting.
    pub(crate) fn confirmed(&self) -> Option<u64> {
        let Sending { standby, unreplayed, .. } = self.last?;
        Some(standby?.0.saturating_sub(if self.awaits_replay { unreplayed? } else { 0 }))
    }

    pub(crate) fn lag(&self) -> Option<u64> {
        Some(self.last?.flushed.bytes_since(self.standby?))
    }

    pub(crate) fn has_stalled(&self, now: Instant, timeout: Duration) -> bool {
        now - self.progressed_at > timeout
    }

    /// Whether commits wait for a standby whose connection is closed. While none waits, the standby may
    /// return and stay in sync.
    pub(crate) fn blocks_commits(&self, now: Instant) -> bool {
        self.disconnected_since.is_some_and(|since| now - since > CLOSED_AFTER)
            && self.last.is_some_and(|sending| sending.is_synchronous)
            && self.lag() != Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the standby has stalled, and whether it blocks commits, after observations a second apart: the
    /// primary's position, and the standby's if it is connected.
    fn verdict(positions: &[(u64, Option<u64>)]) -> (bool, bool) {
        let mut now = Instant::now();
        let mut progress = Progress::new(now);
        for (flushed, standby) in positions {
            now += Duration::from_secs(1);
            let sending = Sending {
                is_synchronous: true,
                flushed: Lsn(*flushed),
                standby: standby.map(Lsn),
                ..Sending::default()
            };
            progress.observe(now, sending);
        }
        (progress.has_stalled(now, Duration::from_millis(2500)), progress.blocks_commits(now))
    }

    #[test]
    fn a_standby_that_is_slow_or_idle_is_waited_for() {
        assert_eq!(verdict(&[(9, Some(1)), (9, Some(2)), (9, Some(3)), (9, Some(4))]), (false, false));
        assert_eq!(verdict(&[(9, Some(9)); 5]), (false, false));
        assert_eq!(verdict(&[(9, Some(1)); 5]), (true, false));
    }

    #[test]
    fn a_commit_may_wait_for_a_standby_that_advances_or_has_flushed_it() {
        let after = |standby: [u64; 4], waiters: [u64; 4]| {
            let mut now = Instant::now();
            let mut progress = Progress::new(now);
            for (standby, waiter) in standby.into_iter().zip(waiters) {
                now += Duration::from_secs(1);
                let (standby, waiter) = (Some(Lsn(standby)), Some(waiter));
                progress.observe(
                    now,
                    Sending { flushed: Lsn(9), standby, unreplayed: Some(1), waiter, ..Sending::default() },
                );
            }
            (progress.waited(now).as_secs(), progress.confirmed())
        };
        assert_eq!(after([1, 2, 3, 4], [7; 4]), (3, Some(4)));
        assert_eq!(after([9; 4], [7; 4]), (3, Some(8)));
        assert_eq!(after([9; 4], [5, 6, 7, 8]), (0, Some(9)));
    }

    #[test]
    fn a_closed_connection_counts_when_it_is_seen_twice_and_a_commit_waits() {
        assert_eq!(verdict(&[(1, Some(1)), (2, None)]), (false, false));
        assert_eq!(verdict(&[(1, Some(1)), (1, None), (1, None)]), (false, false));
        assert_eq!(verdict(&[(1, Some(1)), (1, None), (2, None)]), (false, true));
    }
}
