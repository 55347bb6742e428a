//! Decides the standby's mark from the holder's answers. No I/O.

use std::time::Duration;

use sitegate_fence_client::replication::Standby;
use tokio::time::Instant;

/// The shortest and the longest pause between two questions.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3));
/// The time that a question gets although the limit has passed.
const LAST_CHANCE: Duration = Duration::from_secs(1);

/// Whether the standby may take over by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    Yes,
    No {
        /// The time before which the copy has every write, if that is known.
        current_at: Option<Instant>,
        why: String,
    },
}

/// The knowledge of one lease in one process.
///
/// # Invariants
///
/// 1. The mark is `Yes` only for `max-lag` after a question whose answer was "current". Nothing is taken over from an
///    earlier lease or process, so no restart prolongs that time.
/// 2. A site that has accepted no write does not take the other's mark away, as when its promotion fails.
#[derive(Debug, Default)]
pub(super) struct Judge {
    mark: Option<Mark>,
    /// When the last question with the answer "current" was asked, and how old that answer was then.
    current: Option<(Instant, Duration)>,
    /// The greatest age of such an answer. It only grows, so that the published bound seldom changes.
    age_max: Duration,
    /// Whether this site may have accepted writes.
    has_written: bool,
    /// The last reason why the standby was not current, since it was.
    why: Option<String>,
}

impl Judge {
    /// `None` until an answer has decided it.
    pub(super) const fn mark(&self) -> Option<&Mark> {
        self.mark.as_ref()
    }

    pub(super) const fn is_new(&self) -> bool {
        self.mark.is_none()
    }

    /// When a `Yes` ends.
    fn due(&self, max_lag: Duration) -> Option<Instant> {
        self.current.filter(|_| self.mark == Some(Mark::Yes) && self.has_written).map(|(at, _)| at + max_lag)
    }

    /// When to ask next.
    pub(super) fn ask_at(&self, max_lag: Duration, now: Instant) -> Instant {
        let usual = now + if self.has_written { (max_lag / 10).clamp(PAUSE.0, PAUSE.1) } else { PAUSE.0 };
        self.due(max_lag).map_or(usual, |due| due.min(usual))
    }

    /// When a question of `now` counts as [`unanswered`](Self::unanswered), so that a hang cannot keep a `Yes`.
    pub(super) fn answer_by(&self, max_lag: Duration, now: Instant) -> Option<Instant> {
        let since = self.current.filter(|_| self.mark == Some(Mark::Yes)).map_or(now, |(at, _)| at);
        (!matches!(self.mark, Some(Mark::No { .. }))).then(|| (since + max_lag).max(now + LAST_CHANCE))
    }

    pub(super) fn unanswered(&self) -> Standby {
        Standby::unknown(
            self.why.clone().unwrap_or_else(|| "the replication's state is not reported in time".to_owned()),
        )
    }

    /// The greatest age of a copy whose mark is `Yes`.
    pub(super) fn limit_ms(&self, max_lag: Duration) -> u64 {
        (max_lag + self.age_max + LAST_CHANCE).as_millis().try_into().unwrap_or(u64::MAX)
    }

    /// Takes the `answer` to a question of `asked_at`.
    pub(super) fn take(&mut self, answer: Standby, asked_at: Instant, max_lag: Duration, now: Instant) {
        self.has_written |= answer.is_written;
        self.why.clone_from(&answer.behind);
        match answer.behind {
            None => {
                let age = Duration::from_millis(answer.age_ms);
                (self.mark, self.current, self.age_max) =
                    (Some(Mark::Yes), Some((asked_at, age)), self.age_max.max(age));
            }
            Some(why) if self.has_written && self.due(max_lag).is_none_or(|due| now >= due) => {
                self.disqualify(why);
            }
            Some(_) => {}
        }
    }

    /// Takes the mark away at once.
    pub(super) fn disqualify(&mut self, why: String) {
        let current_at = self.current.and_then(|(at, age)| at.checked_sub(age));
        (self.mark, self.has_written) = (Some(Mark::No { current_at, why }), true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_LAG: Duration = Duration::from_secs(30);

    /// The marks after answers such as `c0 b29`: current or behind, at that second. Capitals are those of a site without writes.
    fn marks(answers: &str) -> String {
        let (mut judge, began) = (Judge::default(), Instant::now());
        let take = |word: &str| {
            let at = began + Duration::from_secs(word[1..].parse().unwrap());
            let behind = word.starts_with(['b', 'B']).then(|| "it is cut off".to_owned());
            judge.take(
                Standby { behind, is_written: word.starts_with(['b', 'c']), age_ms: 0 },
                at,
                MAX_LAG,
                at,
            );
            judge.mark().map_or('?', |it| if *it == Mark::Yes { 'y' } else { 'n' })
        };
        answers.split(' ').map(take).collect()
    }

    #[test]
    fn a_standby_keeps_its_mark_for_max_lag_after_it_was_last_current() {
        assert_eq!(marks("c0 b3 b29 b30 b60 c61 b90 b91"), "yyynnyyn");
        assert_eq!(marks("c0 b20 c25 b50 b55"), "yyyyn");
    }

    #[test]
    fn a_new_lease_or_process_grants_no_new_time() {
        assert_eq!(marks("b0 c3"), "ny");
    }

    #[test]
    fn a_site_without_writes_takes_no_mark_away() {
        assert_eq!(marks("B0 B100 b101"), "??n");
        assert_eq!(marks("C0 B100 b101"), "yyn");
        assert_eq!(marks("c0 B10 B30"), "yyn");
    }

    #[test]
    fn a_question_that_hangs_ends_with_the_mark_and_the_bound_covers_it() {
        let (mut judge, began) = (Judge::default(), Instant::now() + MAX_LAG);
        let after = |seconds| began + Duration::from_secs(seconds);
        judge.take(Standby { behind: None, is_written: true, age_ms: 10_000 }, began, MAX_LAG, after(2));
        assert_eq!([2, 29].map(|now| judge.ask_at(MAX_LAG, after(now))), [after(5), after(30)]);
        assert_eq!(
            [5, 30].map(|now| judge.answer_by(MAX_LAG, after(now))),
            [Some(after(30)), Some(after(31))]
        );
        judge.take(judge.unanswered(), after(5), MAX_LAG, after(30));
        let Some(Mark::No { current_at, .. }) = judge.mark() else { panic!("{judge:?}") };
        assert_eq!(current_at.map(|at| after(31) - at), Some(Duration::from_millis(judge.limit_ms(MAX_LAG))));
    }
}
