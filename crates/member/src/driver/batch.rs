//! Commands of many clients share their commits: while one is being voted on, the next ones wait, and then begin together. That is
//! Nagle's rule (RFC 896); a command that comes alone never waits.

use std::time::Duration;

use sitegate_protocol::CommandId;
use tokio::time::Instant;

/// How long they wait at most: two rounds on a busy local network, and little beside two between sites.
const WAIT_MAX: Duration = Duration::from_millis(10);
/// So many are worth their commits: they begin when the loop next turns.
const ENOUGH: usize = 32;

/// The last command that has begun, while it has no reply, and until when others wait for that.
#[derive(Debug, Default)]
pub(super) struct Batch(Option<(CommandId, Instant)>);

impl Batch {
    pub(super) fn begun(&mut self, id: CommandId, now: Instant) {
        self.0 = Some((id, now + WAIT_MAX));
    }

    pub(super) fn replied(&mut self, id: CommandId) {
        self.0.take_if(|(last, _)| *last == id);
    }

    /// Until when requests are left in their queue, where so many are `waiting`.
    pub(super) fn gathers_until(&self, waiting: usize, now: Instant) -> Option<Instant> {
        self.0.map(|(_, until)| until).filter(|until| now < *until && waiting < ENOUGH)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_wait_for_the_command_before_them_and_not_for_long() {
        let (mut batch, now) = (Batch::default(), Instant::now());
        assert_eq!(batch.gathers_until(1, now), None);
        batch.begun(CommandId(2), now);
        batch.replied(CommandId(1));
        assert_eq!(batch.gathers_until(1, now), Some(now + WAIT_MAX));
        assert_eq!(batch.gathers_until(ENOUGH, now), None);
        assert_eq!(batch.gathers_until(1, now + WAIT_MAX), None);
        batch.replied(CommandId(2));
        assert_eq!(batch.gathers_until(1, now), None);
    }
}
