//! Records the commits that clients may have seen succeed without the standby, so that no rewind destroys them.

use std::time::Duration;

use tokio::time::sleep;
use tracing::{error, info};

use super::policy::cancels::Cancels;
use crate::error::Result;
use crate::replication::{Sending, Waits};
use crate::sql::Session;
use crate::standing;
use crate::state::State;
use crate::wal::Lsn;

const WATCH_EVERY: Duration = Duration::from_millis(40);

pub(super) struct Watch<'a> {
    state: &'a State,
    cancels: Cancels,
    /// The recorded position.
    cancelled: Option<Lsn>,
    /// Whether [`run`](Self::run) has made an observation, so that a state from before it would be out of date.
    has_run: bool,
}

impl<'a> Watch<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        Self { state, cancels: Cancels::default(), cancelled: standing::cancelled(state), has_run: false }
    }

    /// Observes the waiting commits once. `sending` is a state that has been queried since the last call.
    pub(super) async fn observe(&mut self, session: &Session, sending: Option<Sending>) -> Result<()> {
        let is_current = !std::mem::take(&mut self.has_run) && !self.cancels.has_waiters();
        let now = Waits::of(session, sending.filter(|_| is_current)).await?;
        // A position beyond the WAL is left from before a restore.
        let lacked = self.cancelled.filter(|it| now.standby < *it && *it <= now.flushed);
        let cancelled = self.cancels.observe(&now).max(lacked);
        if cancelled > self.cancelled && lacked.is_none() {
            info!("a commit has stopped waiting for the standby, which does not have it yet");
        }
        if cancelled != self.cancelled {
            self.cancelled = cancelled;
            standing::note_cancelled(self.state, cancelled).unwrap_or_else(|error| {
                error!("cannot record the commits that only this server has: {error}");
            });
        }
        Ok(())
    }

    /// Keeps observing, beside work that may wait for a quorum.
    pub(super) async fn run(&mut self, session: &Session) -> ! {
        loop {
            sleep(WATCH_EVERY).await;
            // The pass notices a session that has failed.
            let _ = self.observe(session, None).await;
            self.has_run = true;
        }
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.cancels.is_behind()
    }
}
