//! Carries out a fence daemon's actions on its simulated, faulty disk, runtime directory and connection.

use sitegate_deadman::ActionError;
use sitegate_deadman::{Changes, Record, Save};
use sitegate_sans_io::FencePump;
use sitegate_sans_io::fence::FenceAction;
use sitegate_types::Name;

use super::Fencing;
use crate::clock::Time;
use crate::fence_request::{Message, SITE_PUMP, answered, notice_of};

use crate::world::{Happening, World};

/// How long the fence daemon takes to write a record.
const SAVE: Time = 500_000;

impl World {
    /// Carries out the pending actions of the fence daemon of `i`.
    pub fn carry_out_fencing(&mut self, i: usize) {
        while let Some(action) = self.nodes[i].fence.pump.as_mut().and_then(FencePump::next) {
            match action {
                // The simulator ends a resource only through the kill that follows.
                FenceAction::Aim(_) => {}
                FenceAction::Write(saves) => self.save(i, saves),
                FenceAction::Publish(changes) => self.begin_to_publish(i, &changes),
                FenceAction::WithdrawAll => match self.nodes[i].fence.slow_runtime.at(self.time) {
                    None => self.withdraw(i),
                    Some(takes) => self.later(i, takes, Fencing::Withdrawn),
                },
                FenceAction::Begin(order) => self.begin_order(i, order),
                FenceAction::Cancel(run) => self.cancel(i, run),
                FenceAction::Reply(asked, answer) if asked.client == SITE_PUMP => {
                    self.checks_told(i, &asked.request, &answer);
                    self.tell_site_pump(i, answered(asked.request, answer));
                }
                // Only the site pump's requests are checked, and no other client subscribes.
                FenceAction::Reply(..) | FenceAction::TellExtended(_) => {}
                FenceAction::ResetDue(name, _) => self.announce_reset(i, name),
                FenceAction::Tell(notice) => {
                    self.supervise(i, &notice);
                    if let Some(notice) = notice_of(notice) {
                        self.tell_site_pump(i, Message::Notice(notice));
                    }
                }
            }
        }
        self.set_fence_timer(i);
    }

    fn later(&mut self, i: usize, takes: Time, fencing: Fencing) {
        let generation = self.nodes[i].fence.generation;
        self.schedule(self.time + takes, Happening::Fenced { node: i, generation, fencing });
    }

    /// Finishes a slow publication.
    pub(super) fn published(&mut self, i: usize) {
        self.publish(i);
        self.carry_out_fencing(i);
    }

    fn begin_to_publish(&mut self, i: usize, changes: &Changes) {
        let fence = &mut self.nodes[i].fence;
        let slow = fence.slow_runtime.at(self.time);
        if slow.is_none() && fence.unpublished.is_none() && fence.unpublished_until <= self.time {
            // The common case: the publication is quick, and no earlier change is pending.
            changes.apply(&mut fence.leases);
            fence.pump.iter_mut().for_each(|pump| pump.published(Ok(())));
            return self.checks_deadman(i, changes);
        }
        changes.apply(fence.unpublished.get_or_insert_with(|| fence.leases.clone()));
        match slow {
            None => self.publish(i),
            Some(takes) => self.later(i, takes, Fencing::Published),
        }
    }

    fn publish(&mut self, i: usize) {
        let fence = &mut self.nodes[i].fence;
        let Some(pump) = &mut fence.pump else { return };
        if fence.unpublished_until > self.time {
            return pump.published(Err(ActionError::new("a directory is in its place")));
        }
        let Some(leases) = fence.unpublished.take() else { return };
        pump.published(Ok(()));
        fence.leases = leases;
        self.checks_leases(i, |_| true);
    }

    pub(super) fn withdrawn(&mut self, i: usize) {
        self.withdraw(i);
        self.carry_out_fencing(i);
    }

    fn withdraw(&mut self, i: usize) {
        let fence = &mut self.nodes[i].fence;
        let Some(pump) = &mut fence.pump else { return };
        if fence.unwithdrawn_until > self.time {
            return pump.withdrawn(Err(ActionError::new("it cannot be removed")));
        }
        // The next publication restores the leases that are in force.
        let leases = std::mem::take(&mut fence.leases);
        fence.unpublished.get_or_insert(leases);
        pump.withdrawn(Ok(()));
    }

    /// Starts writing the records. A crash before the write ends loses them.
    fn save(&mut self, i: usize, saves: Vec<Save>) {
        let now = self.nodes[i].clocks.now(self.time);
        let fence = &mut self.nodes[i].fence;
        if let (true, Some(pump)) = (fence.full, &mut fence.pump) {
            if let Err(((), unsaved)) = Save::write_all(saves, |_| Err(())) {
                pump.written(now, Err(("the disk is full".into(), unsaved)));
            }
            return;
        }
        let records: Vec<(Name, Record)> =
            saves.iter().map(|s| (s.resource().clone(), s.record().clone())).collect();
        let Ok(saved) = Save::write_all::<()>(saves, |_| Ok(())) else { return };
        let generation = fence.generation;
        // Records are written one by one, in order, and are on disk when the daemon is notified.
        let takes = self.nodes[i].slow_disk.at(self.time).unwrap_or(SAVE);
        let fence = &mut self.nodes[i].fence;
        let at = (self.time + takes).max(fence.written_at);
        fence.written_at = at;
        fence.unwritten.push_back(records);
        self.schedule(at, Happening::FenceDisk { node: i, generation });
        self.schedule(at, Happening::Fenced { node: i, generation, fencing: Fencing::Saved(saved) });
    }

    pub(crate) fn set_fence_timer(&mut self, i: usize) {
        let node = &mut self.nodes[i];
        let Some(pump) = &node.fence.pump else { return };
        let due = pump.next_timeout().map(|due| node.clocks.when_passed(due).max(self.time));
        if due == node.fence.wake {
            return;
        }
        node.fence.wake = due;
        let generation = node.fence.generation;
        if let Some(at) = due {
            self.schedule(at, Happening::Fenced { node: i, generation, fencing: Fencing::Wake(at) });
        }
    }
}
