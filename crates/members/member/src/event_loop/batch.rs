//! Batches the commands of many clients, so that they share commits: while one is pending, the next ones
//! wait, and then begin together. This is Nagle's algorithm (RFC 896). A lone command never waits.

use std::time::Duration;

use sitegate_protocol::CommandId;
use tokio::time::Instant;

/// The longest wait for a batch: two rounds on a busy local network, and little compared with two rounds
/// between sites.
const WAIT_MAX: Duration = Duration::from_millis(10);
/// The time that a client on this host takes to send its next command.
const LINGER: Duration = Duration::from_millis(1);

/// A batch of this many commands begins without further waiting.
const ENOUGH: usize = 32;

/// The last command that has begun, and until when others wait.
#[derive(Debug, Default)]
pub(super) struct Batch(Option<(CommandId, Instant)>);

impl Batch {
    pub(super) fn begun(&mut self, id: CommandId, now: Instant) {
        self.0 = Some((id, now + WAIT_MAX));
    }

    /// Records that the commands `ids` have ended. With several clients at work, those `waiting` wait a
    /// moment longer for the others' next commands. Otherwise the clients would stay split into two or three
    /// alternating batches.
    pub(super) fn ended(&mut self, ids: &[CommandId], waiting: usize, now: Instant) {
        if let Some((last, _)) = self.0.take_if(|(last, _)| ids.contains(last)) {
            self.0 = (ids.len() + waiting > 1).then_some((last, now + LINGER));
        }
    }

    /// Until when requests stay in their queue, given how many are `waiting`.
    pub(super) fn gathers_until(&self, waiting: usize, now: Instant) -> Option<Instant> {
        self.0.map(|(_, until)| until).filter(|until| now < *until && waiting < ENOUGH)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_wait_for_the_command_before_them_and_not_for_long() {
        let mut batch = Batch::default();
        let now = Instant::now();
        assert_eq!(batch.gathers_until(1, now), None);
        batch.begun(CommandId(2), now);
        batch.ended(&[CommandId(1)], 1, now);
        assert_eq!(batch.gathers_until(1, now), Some(now + WAIT_MAX));
        assert_eq!(batch.gathers_until(ENOUGH, now), None);
        assert_eq!(batch.gathers_until(1, now + WAIT_MAX), None);
        batch.ended(&[CommandId(2)], 1, now);
        assert_eq!(batch.gathers_until(1, now), Some(now + LINGER));
    }

    #[test]
    fn a_client_by_itself_never_waits() {
        let mut batch = Batch::default();
        let now = Instant::now();
        batch.begun(CommandId(1), now);
        batch.ended(&[CommandId(1)], 0, now);
        assert_eq!(batch.gathers_until(1, now), None);
    }
}
