//! Draws the next fault, and applies it to machines, links or waiting clients.

use sitegate_protocol::Event;

use super::{Fault, Slow, WEIGHTS, emphasis};
use crate::clock::{MS, SECOND, Time};
use crate::world::{Happening, World, trace_seconds};

impl World {
    pub(crate) fn strike(&mut self, fault: Fault) {
        if self.calm {
            return;
        }
        let fault = match fault {
            Fault::Next => {
                self.schedule_fault();
                self.draw_fault()
            }
            other => other,
        };
        let i = self.rng.index(self.nodes.len());
        self.strike_at(i, fault);
    }

    /// Injects `fault`. A fault that affects a single machine affects `i`.
    pub(crate) fn strike_at(&mut self, i: usize, fault: Fault) {
        let asleep = self.nodes[i].is_asleep(self.time);
        let struck = match fault {
            Fault::Power => self.power_cycle(i),
            Fault::Blackout => self.kill_all(),
            Fault::CutOff => self.cut_off(i),
            Fault::Cuts => self.cut_some(),
            Fault::Abandon => self.abandon_command(),
            Fault::Image => self.keep_images(),
            Fault::Disk => self.lose_disk(i),
            Fault::Seat => self.lose_seat(i),
            _ if asleep => false, // the processes of a suspended machine cannot be touched
            _ => self.strike_processes(i, fault),
        };
        if struck {
            self.coverage.met("fault", &fault);
        }
    }

    fn draw_fault(&mut self) -> Fault {
        let theme = self.plan.faults.theme;
        let weighed = WEIGHTS.map(|(weight, fault)| (weight * emphasis(theme, fault), fault));
        let mut drawn = self.rng.range(0, weighed.iter().map(|(weight, _)| weight).sum());
        let hit = weighed.iter().find(|(weight, _)| {
            let hit = drawn < *weight;
            drawn = drawn.saturating_sub(*weight);
            hit
        });
        hit.map_or(Fault::Kill, |(_, fault)| *fault)
    }

    /// Injects a fault of processes. Returns whether it had any effect.
    fn strike_processes(&mut self, i: usize, fault: Fault) -> bool {
        let span = self.a_while();
        let is_site = self.nodes[i].is_site();
        match fault {
            Fault::Kill => self.kill_for_a_while(i, span),
            Fault::Freeze => self.freeze(i, span),
            Fault::Suspend => self.suspend(i, span),
            Fault::Drift => self.change_rate(i),
            Fault::KillFenced => self.strike_fenced(i),
            Fault::FreezeFenced => self.freeze_fenced(i),
            Fault::BreakLine => self.break_line(i),
            Fault::Unpublished => self.fail_publications(i, span),
            Fault::SlowRuntime => self.slow_runtime(i, span),
            Fault::SlowLine => self.slow_line(i, span),
            Fault::SlowDisk => self.slow_disk(i, span),
            Fault::Ill => {
                self.nodes[i].ill_until = self.time + span;
                is_site
            }
            Fault::Unhealthy => self.find_ill(i),
            Fault::ServiceDies => self.kill_service(i),
            Fault::Stuck => {
                self.nodes[i].fence.stuck_until = self.time + span;
                is_site
            }
            Fault::Drill => self.drill(i),
            Fault::Reload => self.reload(i),
            Fault::EditMembers => self.shrink_member_list(span),
            Fault::Replan => self.replan(i),
            Fault::DeafDeputy => self.deafen_deputy(i, span),
            Fault::Suspect => self.suspect(i),
            // The clone may have to recover, which it cannot do while another member is down.
            Fault::Clone => self.plan.faults.disks && self.clone_machine(i, span),
            Fault::Next
            | Fault::Power
            | Fault::Blackout
            | Fault::CutOff
            | Fault::Cuts
            | Fault::Abandon
            | Fault::Image
            | Fault::Disk
            | Fault::Seat => unreachable!("strikes whether its processes can be reached or not"),
        }
    }

    pub(crate) fn schedule_fault(&mut self) {
        let at = self.time + self.rng.range(1, 2 * self.plan.faults.every);
        self.schedule(at, Happening::Fault(Fault::Next));
    }

    /// A random duration, biased towards the length of a lease.
    pub(super) fn a_while(&mut self) -> Time {
        match self.rng.range(0, 3) {
            0 => self.rng.range(MS, SECOND),
            1 => self.rng.range(SECOND, 6 * SECOND),
            _ => self.rng.range(6 * SECOND, 25 * SECOND),
        }
    }

    fn kill_for_a_while(&mut self, i: usize, span: Time) -> bool {
        let runs = self.nodes[i].process.is_some();
        self.kill_member(i);
        self.schedule(self.time + span, Happening::StartMember { node: i });
        runs
    }

    pub fn freeze(&mut self, i: usize, span: Time) -> bool {
        let until = self.time + span;
        let generation = self.nodes[i].generation;
        // An already frozen process keeps its wake-up time, so that its unread events stay in order.
        let process = self.nodes[i].process.as_mut().filter(|process| process.frozen_until <= self.time);
        let Some(process) = process else { return false };
        process.frozen_until = until;
        process.wake = None;
        self.trace(i, || format!("frozen until {}", trace_seconds(until)));
        self.schedule(until, Happening::Thaw { node: i, generation });
        true
    }

    /// Whether `i` may lose power. It may not while another member's disk is lost, since no protocol survives
    /// a majority losing its state.
    pub(crate) fn may_lose_power(&self, i: usize) -> bool {
        self.nodes.iter().enumerate().all(|(j, node)| j == i || !node.disk.suspect || self.is_retired(j))
    }

    pub(crate) fn power_cycle(&mut self, i: usize) -> bool {
        if !self.may_lose_power(i) {
            return false;
        }
        self.power_off(i);
        if self.nodes[i].is_site() && self.rng.percent(20) {
            self.schedule(self.time + SECOND, Happening::Attest { node: i });
        }
        let at = self.time + self.a_while();
        self.schedule(at, Happening::Boot { node: i });
        true
    }

    fn kill_all(&mut self) -> bool {
        if self.nodes.iter().any(|node| node.disk.suspect) {
            return false;
        }
        let at_once = self.rng.percent(50);
        for i in 0..self.nodes.len() {
            self.power_off(i);
            let at = self.time + if at_once { self.rng.range(1, SECOND) } else { self.a_while() };
            self.schedule(at, Happening::Boot { node: i });
        }
        true
    }

    fn cut_off(&mut self, i: usize) -> bool {
        let until = self.time + self.a_while();
        let (inward, outward) = *self.rng.pick(&[(true, true), (true, false), (false, true)]);
        self.trace(i, || format!("cut off (in {inward}, out {outward}) until {}", trace_seconds(until)));
        for j in (0..self.nodes.len()).filter(|&j| j != i) {
            if inward {
                self.network.cut(j, i, until);
            }
            if outward {
                self.network.cut(i, j, until);
            }
        }
        true
    }

    fn cut_some(&mut self) -> bool {
        let until = self.time + self.a_while();
        for from in 0..self.nodes.len() {
            for to in 0..self.nodes.len() {
                if from != to && self.rng.percent(30) {
                    self.network.cut(from, to, until);
                }
            }
        }
        self.trace(0, || "some links are cut".into());
        true
    }

    /// An administrator edits and reloads the configuration of member `i`.
    fn reload(&mut self, i: usize) -> bool {
        let edition = self.rng.index(self.plan.editions.len());
        self.trace(i, || format!("reads edition {edition} of its configuration"));
        self.reload_with(i, self.plan.settings_of(self.nodes[i].id, edition));
        true
    }

    fn slow_disk(&mut self, i: usize, span: Time) -> bool {
        let timing = self.plan.settings.timing;
        let expire = self.plan.settings.tickets.values().map(|t| t.expire).min().unwrap_or_default();
        let usual = [timing.heartbeat, timing.retry(), expire.divided(4), expire.divided(2), expire];
        let most = self.rng.pick(&usual).as_nanos() * 3 / 2;
        let takes = self.rng.range(most / 2, most);
        self.trace(i, || format!("commits take {takes} ns for {span} ns"));
        self.nodes[i].slow_disk = Slow { until: self.time + span, takes };
        true
    }

    /// Disconnects the client of a pending command.
    fn abandon_command(&mut self) -> bool {
        let open: Vec<_> = self.workload.open.keys().copied().collect();
        if open.is_empty() {
            return false;
        }
        let id = *self.rng.pick(&open);
        self.time_out(id);
        true
    }

    /// Simulates a leap of two other clocks. The member restarts and recovers its state from peers. It never
    /// trusts its disk then, so this is drawn only in runs where every member returns.
    fn suspect(&mut self, i: usize) -> bool {
        let at_once = self.nodes[i].process.as_ref().is_some_and(|process| !process.pump.is_committing());
        let may = self.plan.faults.disks && self.may_lose_power(i) && self.runs(i) && at_once;
        if may {
            self.deliver(i, Event::Suspect);
        }
        may
    }
}
