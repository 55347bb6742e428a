//! Sending on one connection that this member has opened.

use std::io::{self, Cursor};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::call::{Called, Introduction};
use super::link::Link;
use super::mesh::Peers;
use super::reports::Reports;
use super::silence::{Probes, SILENT_MAX, Step};
use super::tcp::{expect_answers, time_to_send};
use crate::tls::{Role, explain};
use crate::wire::{Lane, VERSION_PROBES, VERSION_REPORTS, probe};

/// How long a connection that was replaced may take to deliver what it still holds.
const DRAIN_WITHIN: Duration = Duration::from_secs(10);

/// Whether a connection needs a successor, and why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Good,
    /// The connection works, but was opened with an earlier formation file or certificate.
    Outdated,
    /// An echo is overdue.
    Silent,
    Closed,
}

/// An open connection to a member.
pub(super) struct Connection {
    called: Called,
    /// The bytes being written. They are kept here so that a replacement does not cut a message short.
    unsent: Cursor<Vec<u8>>,
}

impl Connection {
    pub(super) fn new(called: Called) -> Self {
        Self { called, unsent: Cursor::default() }
    }

    /// Sends what the lane's outbox holds and keeps `health` current, until the connection ends. Returns why
    /// it did.
    pub(super) async fn carry(
        &mut self,
        peers: &Peers,
        link: &Link,
        lane: Lane,
        health: &watch::Sender<Health>,
    ) -> String {
        tokio::select! {
            biased;
            refusal = peers.shared.tls.until_refused(self.called.stream.get_ref().1, Role::Server) => refusal.to_string(),
            why = self.run(peers, link, lane, health) => why.unwrap_or_else(|error| explain(&error)),
        }
    }

    async fn run(
        &mut self,
        peers: &Peers,
        link: &Link,
        lane: Lane,
        health: &watch::Sender<Health>,
    ) -> io::Result<String> {
        let pace = self.called.pace;
        let has_probes = self.called.version >= VERSION_PROBES;
        let mut probes = Probes::new(lane, pace, Instant::now());
        let mut reloads = peers.reloads.subscribe();
        reloads.mark_changed();
        let has_reports = lane == Lane::Bulk && self.called.version >= VERSION_REPORTS;
        let mut reports = has_reports.then(|| Reports::new(peers));
        let mut echoes = [0_u8; 64];
        let mut is_outdated = false;
        // Set while TCP ends the connection if messages stay unacknowledged.
        let mut idle_at: Option<Instant> = None;
        loop {
            // In this order, so that an echo that has arrived is never overdue.
            tokio::select! {
                biased;
                read = self.called.stream.read(&mut echoes) => match read? {
                    0 => return Ok("the peer closed the connection".into()),
                    _ if has_probes => {
                        // On the bulk lane, a probe waits behind messages.
                        if let Some(round_trip) = probes.echoed(Instant::now()).filter(|_| lane == Lane::Pulse) {
                            link.measured(round_trip);
                        }
                    }
                    _ => return Ok("the peer sent unexpected data".into()),
                },
                Ok(()) = reloads.changed() => {
                    is_outdated = self.called.introduction != Introduction::current(&peers.shared);
                }
                () = sleep_until(probes.next_timeout()), if has_probes => match probes.timed_out(Instant::now()) {
                    Step::Probe => self.send(probe(0)).await?,
                    Step::Replace => {}
                    Step::Close => return Ok(format!("the connection was silent for {SILENT_MAX:?}")),
                },
                mut batch = next_batch(link, lane, &mut reports) => {
                    let now = Instant::now();
                    if idle_at.replace(now + pace.idle_after()).is_none() {
                        expect_answers(self.called.stream.get_ref().0, Some(pace.unanswered_max))?;
                    }
                    if has_probes && probes.sending(batch.len(), now) {
                        batch.splice(..0, probe(0));
                    }
                    self.send(batch).await?;
                }
                () = sleep_until(idle_at.unwrap_or_else(Instant::now)), if idle_at.is_some() => {
                    expect_answers(self.called.stream.get_ref().0, None)?;
                    idle_at = None;
                }
            }
            let now = match (probes.is_silent(), is_outdated) {
                (true, _) => Health::Silent,
                (false, true) => Health::Outdated,
                (false, false) => Health::Good,
            };
            health.send_if_modified(|health| std::mem::replace(health, now) != now);
        }
    }

    async fn send(&mut self, bytes: Vec<u8>) -> io::Result<()> {
        let within = self.called.pace.unanswered_max + time_to_send(bytes.len());
        self.unsent = Cursor::new(bytes);
        timeout(within, self.finish_sending()).await.unwrap_or_else(|_elapsed| {
            Err(io::Error::new(io::ErrorKind::TimedOut, "sending to the peer timed out"))
        })
    }

    async fn finish_sending(&mut self) -> io::Result<()> {
        self.called.stream.write_all_buf(&mut self.unsent).await?;
        self.unsent = Cursor::default();
        self.called.stream.flush().await
    }

    /// Closes a connection that was replaced, without losing what it still holds.
    pub(super) async fn retire(mut self) {
        let drained = async {
            self.finish_sending().await?;
            self.called.stream.shutdown().await?;
            // Closing a socket with unread echoes would reset the connection.
            tokio::io::copy(&mut self.called.stream, &mut tokio::io::sink()).await
        };
        // The protocol repeats whatever is lost.
        let _ = timeout(DRAIN_WITHIN, drained).await;
    }
}

/// Waits for messages of the protocol, or for a report if the connection carries any. Safe to cancel.
async fn next_batch(link: &Link, lane: Lane, reports: &mut Option<Reports<'_>>) -> Vec<u8> {
    let messages = link.outboxes[&lane].take();
    let Some(reports) = reports else { return messages.await };
    tokio::select! {
        biased;
        report = reports.next() => report,
        batch = messages => batch,
    }
}
