//! Decides which heartbeats take both lanes. Packet loss can stall a connection for seconds, but seldom two
//! at once.

use std::time::{Duration, Instant};

use sitegate_protocol::Body;

use crate::wire::Lane;

/// The state of heartbeats and pings between this member and one peer.
#[derive(Debug, Default)]
pub(super) struct Heartbeats {
    /// Whether our latest heartbeat is still unanswered.
    is_unanswered: bool,
    /// The peer's latest heartbeat that came on the bulk lane.
    detoured: Option<u64>,
    /// The heartbeat whose round trip is being measured. One at a time, so that a single stall is a single
    /// long round trip.
    timed: Option<(u64, Instant)>,
}

impl Heartbeats {
    /// Whether `bodies` should take both lanes: they contain a heartbeat that follows an unanswered one, or
    /// the answer to one that came on the bulk lane.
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

    /// Records the bodies that arrived on `lane`. Returns the round trip that they complete, if any.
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
    fn unanswered_heartbeats_and_their_acks_take_both_lanes() {
        let mut paris = Heartbeats::default();
        let mut lyon = Heartbeats::default();
        let heartbeat = |seq| [Body::Heartbeat { seq }];
        let answer = |seq| [Body::Pong { seq }];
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
