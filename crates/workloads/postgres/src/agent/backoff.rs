//! Growing pauses between attempts.

use std::time::Duration;

use tokio::time::Instant;

/// The pause doubles from the first of these to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));

#[derive(Default)]
pub(super) struct Backoff {
    pub(super) attempts: u32,
    not_before: Option<Instant>,
}

impl Backoff {
    pub(super) fn is_due(&self) -> bool {
        self.not_before.is_none_or(|at| Instant::now() >= at)
    }

    pub(super) fn count(&mut self) {
        let pause = PAUSES.0.saturating_mul(2_u32.saturating_pow(self.attempts / 2));
        self.attempts = self.attempts.saturating_add(1);
        self.not_before = Some(Instant::now() + pause.min(PAUSES.1));
    }
}
