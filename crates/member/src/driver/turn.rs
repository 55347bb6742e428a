//! Carries out what the pump wants done: the pump says what and in which order, this has the clocks, the disk and the network.

use std::sync::Arc;

use sitegate_protocol::{Committing, Frame, MemberId, Turn};
use sitegate_sans_io::member::{MemberAction, Next};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::{Driver, Ended, Running, now};
use crate::journal::Voted;
use crate::site::SiteTask;
use crate::store::CommitError;

impl Driver {
    /// Works off what there is to do, reading the clocks again at each step.
    pub(super) async fn work(&mut self) -> Result<(), Ended> {
        loop {
            match self.pump.next(now()) {
                Next::Handled(handled) => {
                    self.shared.metrics.events.add(1);
                    self.publisher.handled(self.pump.member());
                    self.pump.add(handled, now());
                }
                Next::Do(MemberAction::Commit(turn, proposals)) => self.commit(*turn, proposals).await?,
                Next::Do(MemberAction::Effects(effects)) => {
                    let has_orders = !effects.orders.is_empty();
                    self.carry_out(effects)?;
                    if has_orders && !self.pump.is_idle() {
                        yield_now().await; // the fence daemon works on one slice while the loop handles the next
                    }
                }
                Next::Wait => return Ok(()),
            }
        }
    }

    async fn commit(&mut self, turn: Turn, proposals: Vec<(MemberId, Frame)>) -> Result<(), Ended> {
        let member = self.pump.member();
        let votes =
            turn.records().filter_map(|record| Voted::of(record, |ticket| member.last_renewal(ticket)));
        let (since, votes) = (Instant::now(), votes.collect());
        self.disk.commit(turn)?;
        self.send(proposals);
        // Connections are served by this thread. Disk and peers get their work first, readers their snapshot meanwhile.
        yield_now().await;
        self.committing = Some(Running { since, votes, frozen: self.freeze() });
        Ok(())
    }

    /// The running commit has ended.
    pub(super) fn committed(&mut self, done: Option<Result<Committing, CommitError>>) -> Result<(), Ended> {
        let committed = done.ok_or(Ended::DiskGone)??;
        if let Some(running) = self.committing.take() {
            self.shared.metrics.commits.took(running.since.elapsed());
            let shared = Arc::clone(&self.shared);
            self.write_down(
                running.votes.into_iter().filter_map(move |voted| voted.describe(&shared.names)),
                now(),
            );
            if running.frozen {
                self.publish(); // before anybody is told what this commit has led to
            }
        }
        self.pump.committed(committed, now());
        Ok(())
    }

    /// Shows readers what has needed no commit, or was put off.
    pub(super) fn publish_if_settled(&mut self) {
        if self.pump.is_settled() && self.freeze() {
            self.publish();
        }
    }

    /// Prepares what readers are shown next; false if that is put off. Whoever has given a command looks for its outcome there at once.
    fn freeze(&mut self) -> bool {
        let is_due = self.stopping
            || !self.commands.is_empty()
            || self.publisher.lag.until().is_none_or(|until| until <= Instant::now());
        if is_due {
            self.publisher.freeze(self.pump.member());
        }
        is_due
    }

    /// What was frozen last is durable.
    fn publish(&mut self) {
        self.publisher.publish(now());
        let said = self.publisher.take_said();
        if let Some(site) = &self.site {
            site.give(said.into_iter().map(|(ticket, said)| SiteTask::Said(ticket, said)));
        }
    }

    pub(super) fn send(&self, frames: Vec<(MemberId, Frame)>) {
        let boot = now().boot;
        for (to, frame) in frames {
            self.peers.send(to, boot, frame);
        }
    }
}
