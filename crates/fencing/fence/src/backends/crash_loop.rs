//! Tells a crash loop from a service that has recovered (docs/standby.md, "Crash loops").

/// This many consecutive failures count as a loop.
pub(super) const CRASHES: usize = 3;
/// Failures that are further apart are separate incidents.
const GAP_MAX_MS: u64 = 120_000;
/// A service that has run for this long is not checked for a loop.
pub(super) const SETTLED_AFTER_MS: u64 = GAP_MAX_MS * 3 / 2;
/// The greatest age of a loop's first failure.
pub(super) const HISTORY_S: u64 = (2 * GAP_MAX_MS + SETTLED_AFTER_MS) / 1000;

/// The end of one run of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(super) struct End {
    pub(super) unix_ms: u64,
    pub(super) has_failed: bool,
}

/// Whether the last runs have all failed, and the current one has not clearly outlasted them.
pub(super) fn is_looping(mut ends: Vec<End>, now_ms: u64) -> bool {
    ends.sort();
    ends.last_chunk::<CRASHES>().is_some_and(|last| {
        let gap = last.windows(2).map(|pair| pair[1].unix_ms - pair[0].unix_ms).max().unwrap_or_default();
        let is_young = now_ms.checked_sub(last[CRASHES - 1].unix_ms).is_some_and(|age| age < gap * 3 / 2);
        last.iter().all(|end| end.has_failed) && gap <= GAP_MAX_MS && is_young
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_failures_are_a_crash_loop() {
        // A negative second is an exit with 0.
        let loops = |ends: &[i64], now_s: u64| {
            is_looping(
                ends.iter().map(|s| End { unix_ms: s.unsigned_abs() * 1000, has_failed: *s > 0 }).collect(),
                now_s * 1000,
            )
        };
        assert!(loops(&[30, 62, 94], 125));
        assert!(!loops(&[30, 62, 94], 150), "it has recovered");
        assert!(!loops(&[30, 62, 94], 10), "the clock was set back");
        assert!(!loops(&[30, 62], 63));
        assert!(!loops(&[10, 20, -30, 40], 41), "a worker exits by design");
        assert!(!loops(&[10, 3000, 3010], 3011));
    }
}
