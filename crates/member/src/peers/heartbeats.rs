//! Which heartbeats take both lanes. Where packets are lost a connection stands still for seconds, and two seldom do so at once.

use std::time::{Duration, Instant};

use sitegate_protocol::Body;

use crate::wire::Lane;

/// How heartbeats and pings between us and one member fare.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// No answer has come since we sent our latest.
    is_unanswered: bool,
    /// The member's latest that came on the bulk lane.
    detoured: Option<u64>,
    /// The heartbeat whose round trip is being measured. One at a time, so that a single stall is a single long round trip.
    timed: Option<(u64, Instant)>,
}

impl Heartbeats {
    /// Whether what is about to be sent is worth a second way: a heartbeat after one that has no answer yet, or the answer to one
    /// that came on the bulk lane.
    pub(super) fn take_both_lanes(&mut self, bodies: &[Body]) -> bool {
        bodies.iter().fold(false, |both, body| {
            both | match body {
                Body::Heartbeat { seq } | Body::Ping { seq } => {
                    self.timed.get_or_insert_with(|| (*seq, Instant::now()));
                    std::mem::replace(&mut self.is_unanswered, true)
                }
                Body::Ack { seq, .. } | Body::Pong { seq } => self.detoured == Some(*seq),
                _ => false,
            }
        })
    }

    /// Takes note of what came on `lane`. Returns the round trip that this has completed, if any.
    pub(super) fn heard(&mut self, bodies: &[Body], lane: Lane) -> Option<Duration> {
        let mut round_trip = None;
        for body in bodies {
            match body {
                Body::Ack { seq, .. } | Body::Pong { seq } => {
                    self.is_unanswered = false;
                    // An answer to a later heartbeat means that the timed one was lost.
                    let answered =
                        self.timed.take_if(|(timed, _)| *timed <= *seq).filter(|(timed, _)| timed == seq);
                    round_trip = answered.map(|(_, sent)| sent.elapsed()).or(round_trip);
                }
                Body::Heartbeat { seq } | Body::Ping { seq } if lane == Lane::Bulk => {
                    self.detoured = Some(*seq);
                }
                _ => {}
            }
        }
        round_trip
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_without_answers_take_both_lanes_and_so_do_the_answers() {
        let (mut paris, mut lyon) = (Heartbeats::default(), Heartbeats::default());
        let (heartbeat, answer) = (|seq| [Body::Heartbeat { seq }], |seq| [Body::Pong { seq }]);
        assert!(!paris.take_both_lanes(&heartbeat(1)));
        lyon.heard(&heartbeat(1), Lane::Pulse);
        assert!(!lyon.take_both_lanes(&answer(1)), "all is well");
        paris.heard(&answer(1), Lane::Pulse);

        assert!(!paris.take_both_lanes(&heartbeat(2)), "who knows yet that it gets lost");
        assert!(paris.take_both_lanes(&heartbeat(3)));
        lyon.heard(&heartbeat(3), Lane::Bulk);
        assert!(lyon.take_both_lanes(&answer(3)));
        paris.heard(&answer(3), Lane::Bulk);

        assert!(!paris.take_both_lanes(&heartbeat(4)), "it was answered: one way will do");
        lyon.heard(&heartbeat(4), Lane::Pulse);
        assert!(!lyon.take_both_lanes(&answer(4)));
    }
}
