//! Machine faults: power cuts, suspension and clock rates.

use sitegate_types::{Name, Token};

use crate::clock::{Clocks, MS, SECOND, Time};
use crate::plan::draw_rate;
use crate::world::{Happening, World, trace_seconds};

impl World {
    /// Cuts the power of `i`, which stops everything on it.
    pub fn power_off(&mut self, i: usize) {
        if !self.nodes[i].up {
            return;
        }
        self.trace(i, || "power off".into());
        self.wake_up(i);
        self.kill_member(i);
        self.end_fenced(i);
        let fence = &mut self.nodes[i].fence;
        fence.running.clear();
        fence.starting.clear();
        fence.leases.clear();
        self.nodes[i].up = false;
        self.checks_powered_off(i);
    }

    /// Boots node `i`.
    pub fn boot(&mut self, i: usize) {
        if self.nodes[i].up || self.dead == Some(i) {
            return;
        }
        self.trace(i, || "boots".into());
        self.nodes[i].up = true;
        self.nodes[i].boot += 1;
        let at = self.time + self.rng.range(MS, SECOND);
        self.schedule(at, Happening::StartFenced { node: i });
        let at = self.time + self.rng.range(MS, SECOND);
        self.schedule(at, Happening::StartMember { node: i });
    }

    /// Suspends the machine: nothing runs on it, and only one of its clocks advances.
    pub fn suspend(&mut self, i: usize, span: Time) -> bool {
        if !self.nodes[i].up || self.nodes[i].is_asleep(self.time) {
            return false;
        }
        let until = self.time + span;
        self.trace(i, || format!("suspended until {}", trace_seconds(until)));
        self.change_clocks(i, Clocks::sleep);
        let node = &mut self.nodes[i];
        node.asleep_until = until;
        node.fence.dormant = std::mem::take(&mut node.fence.running);
        // The resume is queued first, so that events postponed to that time find the machine awake.
        self.schedule(until, Happening::Resume { node: i, at: until });
        true
    }

    pub(crate) fn resume(&mut self, i: usize, at: Time) {
        if self.nodes[i].asleep_until == at {
            self.wake_up(i);
        }
    }

    /// Resumes the machine and its resources. A resource whose lease ended meanwhile runs until the fence
    /// daemon is scheduled. No protocol can prevent that (docs/dev/protocol.md, "Assumptions"), so it is not
    /// a violation.
    fn wake_up(&mut self, i: usize) {
        if self.nodes[i].asleep_until == 0 {
            return;
        }
        self.nodes[i].asleep_until = 0;
        let dormant = std::mem::take(&mut self.nodes[i].fence.dormant);
        let running = dormant.into_iter().filter(|(name, token)| self.is_rightful(i, name, *token)).collect();
        self.nodes[i].fence.running = running;
        self.change_clocks(i, Clocks::wake);
        self.trace(i, || "wakes".into());
    }

    /// Changes the rate of one clock, within ±ρ.
    pub(crate) fn change_rate(&mut self, i: usize) -> bool {
        if self.fences(i) {
            return false; // the time limits of running programs are already fixed
        }
        let drift = i64::from(self.plan.settings.timing.drift.ppm());
        let ppm = draw_rate(&mut self.rng, drift);
        let boot = self.rng.percent(50);
        self.trace(i, || format!("a clock runs at {ppm} ppm; the boot clock: {boot}"));
        self.change_clocks(i, |clocks, time| {
            if boot { clocks.boot.run_at(time, ppm) } else { clocks.raw.run_at(time, ppm) }
        });
        true
    }

    /// Changes the clocks of `i`, and reschedules the timers that depend on them.
    pub fn change_clocks(&mut self, i: usize, change: impl FnOnce(&mut Clocks, Time)) {
        change(&mut self.nodes[i].clocks, self.time);
        self.checks.clocks_changed(i, self.nodes[i].clocks, self.time);
        if let Some(process) = &mut self.nodes[i].process {
            process.wake = None;
        }
        self.set_timer(i);
        self.nodes[i].fence.wake = None;
        self.set_fence_timer(i);
    }

    /// Whether `i` still has the right to run `name` under `token`.
    fn is_rightful(&self, i: usize, name: &Name, token: Token) -> bool {
        let hold = self.checks.hold(i, name);
        let lasts = hold.is_some_and(|hold| hold.token == token && hold.end > self.time);
        lasts || self.plan.settings.is_manual(name)
    }

    /// Decides at random whether the commit of a dying process reaches the disk. Its effects are never
    /// released.
    pub(crate) fn leave_commit(&mut self, i: usize) {
        let Some(turn) = self.nodes[i].process.as_mut().and_then(|process| process.committing.take()) else {
            return;
        };
        if !self.calm && self.rng.percent(50) {
            self.trace(i, || "its last commit is durable".into());
            match turn.commit(&mut self.nodes[i].disk) {
                Ok(_) => self.checks_committed(i),
                Err(broken) => self.checks.violate("I5", self.time, broken.to_string()),
            }
        }
    }

    /// Whether the process of `i` is running and not frozen.
    pub(crate) fn runs(&self, i: usize) -> bool {
        let node = &self.nodes[i];
        !node.is_asleep(self.time) && node.process.as_ref().is_some_and(|p| p.frozen_until <= self.time)
    }
}
