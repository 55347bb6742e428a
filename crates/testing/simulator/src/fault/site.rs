//! Faults within a site: between its two daemons, and of its resources.

use sitegate_sans_io::site::Line;

use super::Slow;
use crate::clock::{MS, SECOND, Time};
use crate::fence_request::Message;
use crate::world::{Happening, World};

impl World {
    pub(super) fn slow_line(&mut self, i: usize, span: Time) -> bool {
        let takes = self.rng.range(100 * MS, 3 * SECOND);
        self.trace(i, || format!("the line to the fence daemon takes {takes} ns for {span} ns"));
        self.nodes[i].fence.slow_line = Slow { until: self.time + span, takes };
        self.nodes[i].is_site()
    }

    /// Makes publishing the leases fail for `span`. Sometimes withdrawing them fails too.
    pub(super) fn fail_publications(&mut self, i: usize, span: Time) -> bool {
        let withdrawals = self.rng.percent(30);
        self.trace(i, || format!("leases cannot be published for {span} ns, withdrawn: {}", !withdrawals));
        let until = self.time + span;
        let fence = &mut self.nodes[i].fence;
        fence.unpublished_until = until;
        if withdrawals {
            fence.unwithdrawn_until = until;
        }
        self.nodes[i].is_site()
    }

    pub(super) fn slow_runtime(&mut self, i: usize, span: Time) -> bool {
        let takes = self.rng.range(MS, 2 * SECOND);
        self.trace(i, || format!("publishing leases takes {takes} ns for {span} ns"));
        self.nodes[i].fence.slow_runtime = Slow { until: self.time + span, takes };
        self.nodes[i].is_site()
    }

    /// Freezes the fence daemon, but never during a plan or past its next deadline. A frozen daemon cannot
    /// fence; real hosts have a watchdog for that, which is not simulated.
    pub(super) fn freeze_fenced(&mut self, i: usize) -> bool {
        let node = &self.nodes[i];
        let stands = node.fence.pump.is_none() || node.fence.frozen_until > self.time;
        // A resource whose lease is withdrawn still has a deadline. Only the fence daemon knows it, and must
        // not sleep past it.
        let is_withdrawn = node.fence.running.keys().any(|name| !node.fence.leases.contains_key(name));
        if !node.is_site() || stands || is_withdrawn || self.fences(i) {
            return false;
        }
        let now = node.clocks.now(self.time);
        let left = node.fence.leases.values().map(|lease| lease.deadline.remaining(now).as_nanos()).min();
        // The deadline of a manual ticket is years away.
        let most = left.unwrap_or(10 * SECOND).min(60 * SECOND) / 10 * 9;
        let until = self.time + self.rng.range(most / 9, most.max(1));
        self.trace(i, || format!("fence daemon frozen until {}", crate::world::trace_seconds(until)));
        self.nodes[i].fence.frozen_until = until;
        true
    }

    /// Makes the health check of a running resource fail too often.
    pub(super) fn find_ill(&mut self, i: usize) -> bool {
        let running: Vec<_> = self.nodes[i].fence.running.clone().into_iter().collect();
        if running.is_empty() || !self.runs(i) {
            return false;
        }
        let (name, token) = self.rng.pick(&running);
        let message = Message::Ill(name.clone(), *token);
        let generation = self.nodes[i].generation;
        let at = self.time + self.rng.range(0, 50 * MS); // a later command may overtake this one
        self.schedule(at, Happening::Line { node: i, generation, line: Line::default(), message });
        true
    }
}
