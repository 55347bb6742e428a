//! Commands of many clients share their commits: while one is under way, the next ones wait, and then begin together. That is
//! Nagle's rule (RFC 896); a command that comes alone never waits.

use std::time::Duration;

use sitegate_protocol::CommandId;
use tokio::time::Instant;

/// How long they wait at most: two rounds on a busy local network, and little beside two between sites.
const WAIT_MAX: Duration = Duration::from_millis(10);
/// What a client on this host takes to send its next command.
const LINGER: Duration = Duration::from_millis(1);

/// So many are worth their commits: they begin when the loop next turns.
const ENOUGH: usize = 32;

/// The last command that has begun, and until when others wait.
#[derive(Debug, Default)]
pub(super) struct Batch(Option<(CommandId, Instant)>);

impl Batch {
    pub(super) fn begun(&mut self, id: CommandId, now: Instant) {
        self.0 = Some((id, now + WAIT_MAX));
    }

    /// These are answered for good. Where several clients are at work, those that are `waiting` do so a moment longer, for the others to
    /// come back: else they would take turns in two or three groups for ever.
    pub(super) fn ended(&mut self, ids: &[CommandId], waiting: usize, now: Instant) {
        if let Some((last, _)) = self.0.take_if(|(last, _)| ids.contains(last)) {
            self.0 = (ids.len() + waiting > 1).then_some((last, now + LINGER));
        }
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
        batch.ended(&[CommandId(1)], 1, now);
        assert_eq!(batch.gathers_until(1, now), Some(now + WAIT_MAX));
        assert_eq!(batch.gathers_until(ENOUGH, now), None);
        assert_eq!(batch.gathers_until(1, now + WAIT_MAX), None);
        batch.ended(&[CommandId(2)], 1, now);
        assert_eq!(batch.gathers_until(1, now), Some(now + LINGER));
    }

    #[test]
    fn a_client_by_itself_never_waits() {
        let (mut batch, now) = (Batch::default(), Instant::now());
        batch.begun(CommandId(1), now);
        batch.ended(&[CommandId(1)], 0, now);
        assert_eq!(batch.gathers_until(1, now), None);
    }
}
