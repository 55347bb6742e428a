//! When the two agents of a recipe that walks need not ask each other. No I/O.
//!
//! The primary announces each change as an attribute. If that is lost, the standby falls behind, loses its mark, and so asks again.

use std::time::Duration;

use tokio::time::Instant;

/// How often each site tests its connection while nothing changes.
const ASK_EVERY: Duration = Duration::from_mins(5);

/// The standby's position, as the primary has last read it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Confirmed {
    pub(super) position: u64,
    pub(super) at: Instant,
}

impl Confirmed {
    /// That position, if it still answers the question for the primary's `own`.
    pub(super) fn covering(self, own: u64, now: Instant) -> Option<u64> {
        (self.position >= own && now - self.at < ASK_EVERY).then_some(self.position)
    }
}

/// The standby's next `follow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Follow {
    Skip,
    /// Only check this site's own files.
    Quiet,
    Ask,
}

/// The primary's lease, and its last announcement.
pub(super) type News = (u64, Option<String>);

/// A standby that owed nothing after its last pass.
#[derive(Debug)]
pub(super) struct Rest {
    /// The news from before that pass.
    news: News,
    asked_at: Instant,
    checked_at: Instant,
}

impl Rest {
    /// The state after a pass that has begun at `began`. `earlier` is the state before a quiet one.
    pub(super) fn new(news: News, earlier: Option<&Self>, began: Instant) -> Self {
        Self { news, asked_at: earlier.map_or(began, |it| it.asked_at), checked_at: began }
    }

    /// `news` is `None` while anything is wrong with the pair. Damage must be repaired within `max_lag`.
    pub(super) fn next(&self, news: Option<&News>, max_lag: Duration, now: Instant) -> Follow {
        match () {
            () if news != Some(&self.news) || now - self.asked_at >= ASK_EVERY => Follow::Ask,
            () if now - self.checked_at >= max_lag / 2 => Follow::Quiet,
            () => Follow::Skip,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_rests_until_there_is_news_or_a_check_is_due() {
        let (began, news) = (Instant::now(), (257, Some("7".to_owned())));
        let after = |seconds| began + Duration::from_secs(seconds);
        let next = |rest: &Rest, news: Option<&News>, seconds| {
            rest.next(news, Duration::from_secs(30), after(seconds))
        };
        let rest = Rest::new(news.clone(), None, began);
        assert_eq!([14, 15].map(|seconds| next(&rest, Some(&news), seconds)), [Follow::Skip, Follow::Quiet]);
        for other in [None, Some((257, Some("8".to_owned()))), Some((513, news.1.clone()))] {
            assert_eq!(next(&rest, other.as_ref(), 1), Follow::Ask);
        }
        let checked = Rest::new(news.clone(), Some(&rest), after(290));
        assert_eq!(
            [299, 300].map(|seconds| next(&checked, Some(&news), seconds)),
            [Follow::Skip, Follow::Ask]
        );
        let confirmed = Confirmed { position: 7, at: began };
        assert_eq!(
            [(7, 1), (8, 1), (7, 300)].map(|(own, now)| confirmed.covering(own, after(now))),
            [Some(7), None, None]
        );
    }
}
