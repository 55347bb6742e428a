//! A fence daemon's process: its start, its end, and the events that it receives.

use std::collections::BTreeMap;

use sitegate_deadman::ActionError;
use sitegate_deadman::{Deadman, Record, Schedule, State};
use sitegate_sans_io::FencePump;
use sitegate_sans_io::fence::End;
use sitegate_types::{Activity, Name};

use super::Fencing;
use crate::programs::{LevelEnd, proof};
use crate::world::{Happening, World};

impl World {
    pub(crate) fn start_fenced(&mut self, i: usize) {
        let plan = self.plan.fence.stretched(self.nodes[i].edits.long_plan);
        let schedules: BTreeMap<Name, Schedule> =
            self.plan.resources().map(|t| (t.clone(), plan.schedule())).collect();
        let node = &mut self.nodes[i];
        if !node.up || !node.is_site() || node.fence.pump.is_some() {
            return;
        }
        let fence = &mut node.fence;
        fence.generation += 1;
        fence.wake = None;
        fence.unpublished = None;
        let now = node.clocks.now(self.time);
        let deadman = Deadman::recover(now, usize::MAX, schedules, fence.records.clone(), &fence.leases);
        fence.pump = Some(FencePump::new(deadman));
        self.trace(i, || "fence daemon starts".into());
        self.carry_out_fencing(i);
        self.connect_fenced(i);
    }

    /// Ends the fence daemon's process. Any prefix of its pending writes may reach the disk.
    pub(crate) fn end_fenced(&mut self, i: usize) -> bool {
        let fence = &mut self.nodes[i].fence;
        fence.generation += 1;
        fence.frozen_until = 0;
        fence.supervision = super::Supervision::default();
        for records in std::mem::take(&mut fence.unwritten) {
            if self.calm || self.rng.percent(50) {
                break;
            }
            self.write_fence_records(i, records);
        }
        self.nodes[i].fence.pump.take().is_some()
    }

    /// Completes the oldest pending write of the running fence daemon.
    pub(crate) fn fence_written(&mut self, i: usize, generation: u64) {
        let fence = &mut self.nodes[i].fence;
        if fence.generation == generation
            && let Some(records) = fence.unwritten.pop_front()
        {
            self.write_fence_records(i, records);
        }
    }

    /// Writes the records. A receipt counts as soon as it is durable, even if it was never reported.
    fn write_fence_records(&mut self, i: usize, records: Vec<(Name, Record)>) {
        for (name, record) in records {
            if let Some(receipt) = &record.receipt {
                self.checks_receipted(i, &name, receipt.token);
            }
            self.nodes[i].fence.records.insert(name, record);
        }
    }

    /// Whether a fence plan is running at `i`.
    pub(crate) fn fences(&self, i: usize) -> bool {
        let deadman = self.nodes[i].fence.deadman();
        deadman.is_some_and(|d| d.views().any(|(_, view)| matches!(view.state, State::Fencing { .. })))
    }

    /// Kills the fence daemon. During a plan this happens at most once, and only if A has room for a second
    /// attempt.
    pub(crate) fn strike_fenced(&mut self, i: usize) -> bool {
        let fences = self.fences(i);
        if fences && (!self.plan.fence.twice || self.nodes[i].fence.interrupted) {
            return false;
        }
        if fences {
            self.coverage.met("fence", &"Interrupted");
        }
        self.nodes[i].fence.interrupted = fences;
        self.kill_fenced(i)
    }

    pub fn kill_fenced(&mut self, i: usize) -> bool {
        let runs = self.end_fenced(i);
        if runs {
            self.trace(i, || "fence daemon killed".into());
            self.break_line(i);
            let at = self.time + self.plan.fence.restart;
            self.schedule(at, Happening::StartFenced { node: i });
        }
        runs
    }

    pub fn on_fencing(&mut self, i: usize, generation: u64, fencing: Fencing) {
        if let Fencing::Start(run, name, token) = fencing {
            return self.exec_start(i, generation, run, &name, token);
        }
        let current = self.nodes[i].fence.generation == generation && self.nodes[i].fence.pump.is_some();
        if !current {
            return;
        }
        let frozen = self.nodes[i].fence.frozen_until;
        if frozen > self.time {
            return self.schedule(frozen, Happening::Fenced { node: i, generation, fencing });
        }
        let now = self.nodes[i].clocks.now(self.time);
        let usual = self.rng_percent(95);
        let ends = match &fencing {
            Fencing::Level(_, name, level) => self.level_end(i, name, *level, usual),
            Fencing::Killed(_, name) => self.kill_end(i, name),
            Fencing::Stop(..) if self.hook_fails(i, 5) => LevelEnd::Failed,
            _ => LevelEnd::Well,
        };
        if let LevelEnd::Restarted = ends {
            self.power_cycle(i);
            return;
        }
        let well = matches!(ends, LevelEnd::Well);
        let result =
            if let LevelEnd::Failed = ends { Err(ActionError::new("failed")) } else { Ok(proof("done")) };
        let fence = &mut self.nodes[i].fence;
        let Some(pump) = fence.pump.as_mut() else { return };
        match fencing {
            Fencing::Wake(at) => {
                if fence.wake != Some(at) {
                    return;
                }
                fence.wake = None;
                pump.tick(now);
            }
            Fencing::Saved(saved) => pump.written(now, Ok(saved)),
            Fencing::Check => return self.check_service(i),
            Fencing::Published => return self.published(i),
            Fencing::Withdrawn => return self.withdrawn(i),
            Fencing::Killed(run, name) => {
                let missed = !self.calm && self.rng.percent(50);
                // A hook that started too recently for the kill to find it checks its lease later.
                fence.starting.retain(|(_, n, _)| *n != name || missed);
                if well {
                    fence.running.remove(&name);
                }
                pump.ended(now, &name, run, End::Kill(result));
            }
            Fencing::Level(run, name, _) => {
                if well {
                    fence.running.remove(&name);
                }
                pump.ended(now, &name, run, End::Level(result));
            }
            Fencing::Stop(run, name) => {
                if well && !has_started_again(pump.deadman(), &name) {
                    fence.running.remove(&name);
                }
                let result = if well { Ok(()) } else { Err(ActionError::new("failed")) };
                pump.ended(now, &name, run, End::Stop(result));
            }
            Fencing::Started(run, name, failed) => {
                pump.ended(now, &name, run, End::Start(failed.map(ActionError::new).map_or(Ok(()), Err)));
            }
            Fencing::Asked { asker, line, request, incarnation } => {
                self.asked(i, asker, line, request, incarnation);
            }
            Fencing::Start(..) => {}
        }
        self.carry_out_fencing(i);
    }
}

/// Whether the resource has started again, so that the end of a killed stop hook must not affect it.
fn has_started_again(deadman: &Deadman, name: &Name) -> bool {
    let state = deadman.view(name).map(|view| view.state);
    matches!(state, Some(State::Armed { activity: Activity::Started, .. }))
}
