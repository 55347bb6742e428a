//! The fence plans of a run.

use sitegate_deadman::Schedule;

use crate::clock::{MS, Time};
use crate::rng::Rng;

/// The durations of fencing, all of which fit in A.
#[derive(Clone, Debug)]
pub struct FencePlan {
    pub(crate) kill_within: Time,
    pub levels: Vec<Time>,
    /// How often a step takes its whole time limit.
    pub worst_percent: u64,
    /// The longest delay between the site daemon and the fence daemon.
    pub(crate) ipc_max: Time,
    /// How soon a dead fence daemon is restarted.
    pub restart: Time,
    /// Whether A has room for one restart of the plan after the fence daemon was killed in the middle of it.
    pub(crate) twice: bool,
    /// How much longer the last level takes in the longer of the two plans that administrators switch
    /// between.
    pub stretch: Time,
}

pub(super) fn draw_fence(rng: &mut Rng) -> FencePlan {
    let mut levels = Vec::from_iter((0..rng.range(1, 3)).map(|_| rng.range(50, 800) * MS));
    // Only a level of more than a second leaves time for a hand-over before a reset.
    if let [.., before_reset, _] = &mut levels[..]
        && *before_reset > 500 * MS
    {
        *before_reset *= 3;
    }
    FencePlan {
        kill_within: rng.range(50, 400) * MS,
        levels,
        worst_percent: *rng.pick(&[10, 50, 100]),
        ipc_max: *rng.pick(&[MS / 20, 5 * MS, 400 * MS]),
        restart: 100 * MS,
        twice: rng.percent(30),
        stretch: rng.range(0, 3000) * MS,
    }
}

impl FencePlan {
    /// The plan in the deadman's form.
    pub(crate) fn schedule(&self) -> Schedule {
        Schedule { kill_within_ns: self.kill_within, level_within_ns: self.levels.clone() }
    }

    /// This plan, with the longer last level if `is_long`.
    pub(crate) fn stretched(&self, is_long: bool) -> Self {
        let mut plan = self.clone();
        if let Some(last) = plan.levels.last_mut().filter(|_| is_long) {
            *last += self.stretch;
        }
        plan
    }
    /// The longest time from a deadline to a receipt, on the slowest permitted clock.
    pub(crate) fn within(&self, drift_ppm: i64) -> Time {
        let levels: Time = self.levels.iter().map(|level| level + 2 * self.kill_within).sum();
        let once = self.kill_within + levels + self.restart + 20 * MS;
        let local = if self.twice { 2 * once } else { once };
        local * 1_000_000 / u64::try_from(1_000_000 - drift_ppm).unwrap_or(1)
    }
}
