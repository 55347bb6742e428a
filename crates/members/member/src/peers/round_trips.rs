//! The round trips to one member, measured with heartbeats and probes.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How far back a link is judged.
const WINDOW: Duration = Duration::from_secs(8);
/// For how long every round trip must be too long until the link counts as slow.
const SLOW_FOR: Duration = Duration::from_secs(3);
/// The fewest round trips that a judgement rests on. So many are kept however old they are.
const SAMPLES_MIN: usize = 3;
/// The most round trips that are kept: the window at the shortest heartbeat.
const SAMPLES_MAX: usize = 160;
/// A round trip that is this much longer than the fastest has probably waited for a retransmission, which
/// takes Linux 200 ms.
const RETRANSMISSION: Duration = Duration::from_millis(150);

/// The latest round trips, oldest first, each with the time at which it ended.
#[derive(Debug, Default)]
pub(super) struct RoundTrips(VecDeque<(Instant, Duration)>);

/// How the round trips of a link are too slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slowness {
    /// All recent round trips exceed `rtt-max`.
    Always,
    /// A third of the recent round trips are late, as when packets are lost.
    Often,
}

impl RoundTrips {
    pub(super) fn add(&mut self, now: Instant, took: Duration) {
        self.0.push_back((now, took));
        let kept = self.within(now, WINDOW).count().min(SAMPLES_MAX);
        self.0.drain(..self.0.len() - kept);
    }

    /// The fastest recent round trip: the slower ones include the time that either daemon was busy.
    pub(super) fn fastest(&self) -> Option<Duration> {
        self.0.iter().map(|(_, took)| *took).min()
    }

    pub(super) fn slowness(&self, now: Instant, rtt_max: Duration) -> Option<Slowness> {
        if self.0.len() >= SAMPLES_MIN && self.within(now, SLOW_FOR).all(|took| took > rtt_max) {
            return Some(Slowness::Always);
        }
        // A round trip is late if it needed a retransmission, which the default `rtt-max` would still cover.
        // The limit grows with `rtt-max`, so that raising it silences the warning for a jittery link.
        let limit = (rtt_max / 2).max(self.fastest()? + RETRANSMISSION);
        let late = self.within(now, WINDOW).filter(|took| *took > limit).count();
        (late >= SAMPLES_MIN && late * 3 >= self.within(now, WINDOW).count()).then_some(Slowness::Often)
    }

    /// The round trips that ended within `span`, newest first, and at least [`SAMPLES_MIN`] if there are so
    /// many.
    fn within(&self, now: Instant, span: Duration) -> impl Iterator<Item = Duration> {
        let newest = self.0.iter().rev().enumerate();
        newest
            .take_while(move |(index, (at, _))| *index < SAMPLES_MIN || now.duration_since(*at) <= span)
            .map(|(_, (_, took))| *took)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One round trip a second, with `rtt-max = "250ms"`.
    fn judged(took_ms: &[u64]) -> Option<Slowness> {
        let mut trips = RoundTrips::default();
        let mut now = Instant::now();
        for ms in took_ms {
            now += Duration::from_secs(1);
            trips.add(now, Duration::from_millis(*ms));
        }
        trips.slowness(now, Duration::from_millis(250))
    }

    #[test]
    fn delay_and_loss_are_distinguished_from_a_late_heartbeat() {
        assert_eq!(judged(&[]), None);
        assert_eq!(judged(&[900]), None);
        assert_eq!(judged(&[20, 20, 2000, 20, 20, 400, 20]), None);
        assert_eq!(judged(&[20, 20, 300, 300, 300, 300]), Some(Slowness::Always));
        assert_eq!(judged(&[20, 420, 20, 20, 620, 20, 420, 20]), Some(Slowness::Often));
        assert_eq!(
            judged(&[20, 20, 20, 20, 20, 224, 224, 224]),
            Some(Slowness::Often),
            "one retransmission each"
        );
        assert_eq!(judged(&[180, 240, 240, 180, 240, 240]), None, "a long link with jitter");
        assert_eq!(judged(&[420, 420, 420, 20, 20, 20, 20, 20, 20, 20]), None, "it has recovered");
    }
}
