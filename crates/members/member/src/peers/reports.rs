//! When one connection carries this member's report: at its start, and after each change, but never so often
//! that it fills a slow line.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use sitegate_assess::PeerReport;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::mesh::Peers;
use super::tcp::time_to_send;
use crate::state::metrics::Counter;

/// The pause after a report is so many times what the slowest line needs for it, within [`PAUSE`].
const PAUSE_FACTOR: u32 = 4;
/// The shortest and the longest pause after a report.
const PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));

/// The reports of one connection.
pub(super) struct Reports<'p> {
    latest: watch::Receiver<Option<Arc<PeerReport>>>,
    /// Whether the other member lacks the latest report.
    is_owed: bool,
    not_before: Instant,
    sent: &'p Counter,
}

impl<'p> Reports<'p> {
    pub(super) fn new(peers: &'p Peers) -> Self {
        let sent = &peers.shared.metrics.reports_sent;
        Self { latest: peers.report.subscribe(), is_owed: true, not_before: Instant::now(), sent }
    }

    /// Waits until a report is due, and returns its message. Safe to cancel.
    pub(super) async fn next(&mut self) -> Vec<u8> {
        loop {
            if !self.is_owed && self.latest.changed().await.is_err() {
                return pending().await;
            }
            self.is_owed = true;
            sleep_until(self.not_before).await;
            self.is_owed = false;
            if let Some(message) = self.latest.borrow_and_update().as_deref().map(crate::wire::report_message)
            {
                self.not_before =
                    Instant::now() + (time_to_send(message.len()) * PAUSE_FACTOR).clamp(PAUSE.0, PAUSE.1);
                self.sent.add(1);
                return message;
            }
        }
    }
}
