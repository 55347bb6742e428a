//! Detects a connection that no longer reaches the other daemon. TCP cannot detect that: a proxy acknowledges
//! data that it never delivers.

use std::time::Duration;

use tokio::time::Instant;

use super::tcp::{Pace, time_to_send};
use crate::wire::Lane;

/// How often the bulk lane is probed while it carries nothing.
const IDLE_BULK_EVERY: Duration = Duration::from_secs(10);
/// How long a connection may stay silent before either side closes it. Its replacement is opened much sooner.
pub(super) const SILENT_MAX: Duration = Duration::from_secs(30);

/// When to probe one connection, and when its echo is overdue. At most one probe is under way.
#[derive(Debug)]
pub(super) struct Probes {
    /// After this pause, a probe travels with the next messages, which costs no packet.
    with_messages_after: Duration,
    /// After this pause, a probe travels alone.
    alone_after: Duration,
    echo_within: Duration,
    last_probe: Instant,
    /// Bytes that were sent since the last probe: the next one has to wait behind them.
    bytes_ahead: usize,
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Answered,
    Waiting { due: Instant },
    Silent { since: Instant },
}

/// The action when [`Probes::next_timeout`] has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Probe,
    Replace,
    Close,
}

impl Probes {
    pub(super) fn new(lane: Lane, pace: Pace, now: Instant) -> Self {
        Self {
            with_messages_after: pace.probe_every / 2,
            alone_after: if lane == Lane::Pulse { pace.probe_every } else { IDLE_BULK_EVERY },
            echo_within: pace.unanswered_max,
            last_probe: now,
            bytes_ahead: 0,
            state: State::Answered,
        }
    }

    pub(super) fn next_timeout(&self) -> Instant {
        match self.state {
            State::Answered => self.last_probe + self.alone_after,
            State::Waiting { due } => due,
            State::Silent { since } => since + SILENT_MAX,
        }
    }

    pub(super) fn timed_out(&mut self, now: Instant) -> Step {
        match self.state {
            State::Answered => {
                self.probe(now);
                Step::Probe
            }
            State::Waiting { .. } => {
                self.state = State::Silent { since: now };
                Step::Replace
            }
            State::Silent { .. } => Step::Close,
        }
    }

    /// Counts `bytes` of messages that are about to be sent. Returns whether a probe must go in front of
    /// them.
    pub(super) fn sending(&mut self, bytes: usize, now: Instant) -> bool {
        let is_due =
            matches!(self.state, State::Answered) && now >= self.last_probe + self.with_messages_after;
        if is_due {
            self.probe(now);
        }
        self.bytes_ahead = self.bytes_ahead.saturating_add(bytes);
        is_due
    }

    /// Returns the round trip, if a probe was under way.
    pub(super) fn echoed(&mut self, now: Instant) -> Option<Duration> {
        let before = std::mem::replace(&mut self.state, State::Answered);
        (!matches!(before, State::Answered)).then(|| now - self.last_probe)
    }

    pub(super) fn is_silent(&self) -> bool {
        matches!(self.state, State::Silent { .. })
    }

    fn probe(&mut self, now: Instant) {
        let due = now + self.echo_within + time_to_send(std::mem::take(&mut self.bytes_ahead));
        self.last_probe = now;
        self.state = State::Waiting { due };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::example;

    fn probes(lane: Lane) -> (Probes, Pace, Instant) {
        let pace = Pace::of(&example::configuration("paris", "").formation);
        let now = Instant::now();
        (Probes::new(lane, pace, now), pace, now)
    }

    #[test]
    fn a_missing_echo_asks_for_a_replacement_and_a_late_one_takes_that_back() {
        let (mut probes, pace, now) = probes(Lane::Pulse);
        assert_eq!(probes.next_timeout(), now + pace.probe_every);
        assert_eq!(probes.timed_out(probes.next_timeout()), Step::Probe);
        assert!(!probes.sending(100, probes.next_timeout()), "one probe at a time");
        assert_eq!(probes.timed_out(probes.next_timeout()), Step::Replace);
        assert!(probes.is_silent());
        assert!(probes.echoed(now + pace.probe_every * 3).is_some());
        assert!(!probes.is_silent());
        let steps = [(); 3].map(|()| probes.timed_out(probes.next_timeout()));
        assert_eq!(steps, [Step::Probe, Step::Replace, Step::Close]);
    }

    #[test]
    fn a_probe_behind_many_bytes_gets_more_time() {
        let (mut probes, pace, now) = probes(Lane::Bulk);
        assert!(!probes.sending(8000, now));
        let later = now + pace.probe_every;
        assert!(probes.sending(1_000_000, later));
        assert_eq!(probes.next_timeout(), later + pace.unanswered_max + Duration::from_secs(4));
    }
}
