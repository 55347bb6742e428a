//! The programs that a fence daemon runs: start and stop hooks, kills, and the levels of a plan.

use sitegate_deadman::{Directive, Phase, RunId, State, may_exec};
use sitegate_protocol::{Takeover, Token};
use sitegate_types::{Name, Proof, Span};

use crate::clock::{MS, SECOND, Time};
use crate::fenced::Fencing;
use crate::world::{Happening, World};

/// How a step of a plan ends.
pub(crate) enum LevelEnd {
    Well,
    Failed,
    /// The step reports success, but leaves the resource running.
    Leaves,
    /// The step has rebooted the machine.
    Restarted,
}

impl World {
    pub(crate) fn begin_order(&mut self, i: usize, order: Directive) {
        let generation = self.nodes[i].fence.generation;
        let is_staged = self.nodes[i].fence.unstoppable.is_some();
        let (takes, fencing) = match order {
            Directive::Kill { run, resource, until, .. } => {
                let left = until.remaining(self.nodes[i].clocks.now(self.time));
                (
                    if is_staged { MS } else { self.fence_time(i, left.as_nanos()) },
                    Fencing::Killed(run, resource),
                )
            }
            Directive::Level { run, resource, level, .. } => {
                if self.hangs(i, &resource, level) {
                    return; // it hangs until the deadman kills it and its children
                }
                let mut within = self.plan.fence.stretched(self.nodes[i].edits.long_plan).levels[level];
                let now = self.nodes[i].now(self.time);
                if self.is_last(level + 1) && (self.is_stuck(i) || is_staged) {
                    let pump = self.nodes[i].fence.pump.iter_mut();
                    within += pump
                        .map(|it| it.precedes_reset(now, &resource, run, Span::from_nanos(within)).as_nanos())
                        .sum::<u64>();
                }
                (
                    if is_staged { MS } else { self.fence_time(i, within) },
                    Fencing::Level(run, resource, level),
                )
            }
            Directive::Start { run, resource, token, .. } => {
                let hangs = self.rng_percent(5) && !self.prompt_starts;
                let takes = self.rng_range(MS, if hangs { 10 * SECOND } else { 50 * MS });
                self.nodes[i].fence.starting.push((run, resource.clone(), token));
                (takes, Fencing::Start(run, resource, token))
            }
            Directive::Stop { run, resource, .. } => {
                self.forget_service(i, &resource);
                (self.rng_range(MS, self.plan.faults.stop_max), Fencing::Stop(run, resource))
            }
            Directive::Cancel { run } => return self.cancel(i, run),
        };
        self.schedule(self.time + takes, Happening::Fenced { node: i, generation, fencing });
    }

    pub(crate) fn cancel(&mut self, i: usize, run: RunId) {
        self.nodes[i].fence.starting.retain(|(r, ..)| *r != run);
    }

    /// The duration of a plan's step in true time: at worst its whole limit on the machine's clock.
    fn fence_time(&mut self, i: usize, within: Time) -> Time {
        let worst = self.rng_percent(self.plan.fence.worst_percent);
        let local = if worst { within.saturating_sub(1_000) } else { self.rng_range(1_000, within) };
        let clocks = self.nodes[i].clocks;
        let now = clocks.now(self.time);
        let due = clocks.boot.when(now.boot.0 + local).min(clocks.raw.when(now.raw.0 + local));
        due.saturating_sub(self.time)
    }

    /// A start hook reaches its exec, which succeeds only if its lease is still published and has not
    /// expired.
    pub fn exec_start(&mut self, i: usize, generation: u64, run: RunId, name: &Name, token: Token) {
        let node = &mut self.nodes[i];
        let now = node.clocks.now(self.time);
        let waiting = node.fence.starting.iter().position(|(r, n, t)| (r, n, t) == (&run, name, &token));
        let Some(position) = waiting else { return };
        node.fence.starting.remove(position);
        let allowed = may_exec(&node.fence.leases, name, token, now).is_ok();
        if allowed {
            let before = node.fence.running.insert(name.clone(), token);
            self.trace(i, || format!("{name} runs under {token}"));
            self.checks_started(i, name, token, before);
        }
        // A failed hook leaves behind the processes that it has started.
        let is_broken = self.nodes[i].fails_starts || self.nodes[i].broken.as_ref() == Some(name);
        let fails = allowed && (self.time < self.starts_fail_until || is_broken || self.hook_fails(i, 3));
        let failed = if fails { Some("failed") } else { (!allowed).then_some("lease withdrawn") };
        let ended = Fencing::Started(run, name.clone(), failed.map(str::to_owned));
        self.on_fencing(i, generation, ended);
    }

    /// Whether a hook fails. Failures are more likely while the site's resources are unhealthy.
    pub(crate) fn hook_fails(&mut self, i: usize, percent: u64) -> bool {
        let ill = self.nodes[i].ill_until > self.time;
        !self.calm && self.rng.percent(if ill { 80 } else { percent })
    }

    /// Whether a level of the plan hangs. The last level never does if other sites may take the ticket over.
    fn hangs(&mut self, i: usize, name: &Name, level: usize) -> bool {
        if self.may_stick(i, name) && self.rng_percent(50) {
            return true;
        }
        let hangs = !self.calm && !self.is_last(level) && self.rng_percent(10);
        if hangs {
            self.coverage.met("fence", &"Hangs");
        }
        hangs
    }

    /// The result of a level. If other sites may take the ticket over, the last level and the kill after it
    /// cannot both fail: the machine reboots.
    pub(crate) fn level_end(&mut self, i: usize, name: &Name, level: usize, usual: bool) -> LevelEnd {
        match (self.is_last(level), self.is_stuck(i)) {
            _ if self.injected_plan_fault(i, name).is_some() => LevelEnd::Failed,
            (true, true) if self.is_confirmed(name) => LevelEnd::Failed,
            (true, true) if self.may_lose_power(i) => LevelEnd::Restarted,
            (false, true) => LevelEnd::Failed,
            (false, false) if self.nodes[i].fence.unstoppable.as_ref() == Some(name) => LevelEnd::Failed,
            (false, false) if !usual => LevelEnd::Failed,
            _ if self.leaves(i, name) => LevelEnd::Leaves,
            _ => LevelEnd::Well,
        }
    }

    /// Whether a level that succeeds leaves something of the resource running.
    fn leaves(&mut self, i: usize, name: &Name) -> bool {
        let leaves = !self.calm && self.nodes[i].fence.running.contains_key(name) && self.rng_percent(20);
        if leaves {
            self.coverage.met("fence", &"Leaves");
        }
        leaves
    }

    /// The result of a kill. The kill that opens a plan misses processes that hooks handed to a service
    /// manager, which only a level stops. A kill after a level ends that level's leftovers. It may fail,
    /// except after the last level.
    pub(crate) fn kill_end(&mut self, i: usize, name: &Name) -> LevelEnd {
        let view = self.nodes[i].fence.deadman().and_then(|deadman| deadman.view(name));
        let after = match view.map(|view| view.state) {
            Some(State::Fencing { phase: Phase::Level(ordinal), .. }) => usize::try_from(ordinal - 1).ok(),
            _ => None,
        };
        match after {
            _ if self.calm => LevelEnd::Well,
            None if !self.plan.fence.levels.is_empty() && self.rng_percent(50) => LevelEnd::Leaves,
            Some(level) if !self.is_last(level) && self.rng_percent(20) => {
                self.coverage.met("fence", &"KillFails");
                LevelEnd::Failed
            }
            _ => LevelEnd::Well,
        }
    }

    fn is_last(&self, level: usize) -> bool {
        level + 1 == self.plan.fence.levels.len()
    }

    pub(crate) fn is_stuck(&self, i: usize) -> bool {
        !self.calm && self.nodes[i].fence.stuck_until > self.time
    }

    /// Whether the whole plan of `name` may fail at `i` now, because no site would take over on a timer.
    fn may_stick(&self, i: usize, name: &Name) -> bool {
        self.is_stuck(i) && self.is_confirmed(name)
    }

    fn is_confirmed(&self, name: &Name) -> bool {
        let ticket = self.plan.settings.tickets.get(name);
        ticket.is_some_and(|ticket| ticket.takeover == Takeover::Confirmed)
    }
}

pub(crate) fn proof(what: &str) -> Proof {
    Proof { what: what.into(), unix_ms: 0 }
}
