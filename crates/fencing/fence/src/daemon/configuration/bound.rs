//! The time to fence all resources at once. Other sites rely on it while anything is armed here, because each
//! fence waits for its turn among all others (docs/fencing.md, "Plans").

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_backend::config::{Config, Plan};
use sitegate_deadman::State;
use sitegate_fence_client::wire::Name;

use crate::daemon::pump::{Pump, is_idle};

/// How long fencing may take, for the armed resources whose lease `sitegated` has described.
pub(crate) type Allowed = BTreeMap<Name, Duration>;

/// The fencing time that a reload must not raise while a resource is armed or being fenced.
#[derive(Debug)]
pub(crate) struct Bound {
    /// Whether nothing is armed or being fenced, so that no site relies on the bound.
    idle: bool,
    /// Whether the leases of all armed resources are known.
    known: bool,
    within: Duration,
    longest: Duration,
    count: usize,
}

impl Bound {
    /// The bound that holds now.
    pub(crate) fn new(config: &Config, pump: &Pump, allowed: &Allowed) -> Self {
        let in_use = pump.deadman().views().filter(|(_, view)| view.state != State::Unarmed);
        // `None` sorts first, so one unknown lease is enough.
        let least = (!allowed.is_empty())
            .then(|| in_use.map(|(name, _)| allowed.get(name).copied()).min())
            .flatten()
            .flatten();
        Self {
            idle: is_idle(pump),
            known: least.is_some(),
            within: config.all_fenced_within(None).max(least.unwrap_or_default()),
            longest: config.longest_levels(),
            count: config.resources.len(),
        }
    }

    /// Whether `plan` keeps to the bound, beside all others and `more` resources.
    pub(crate) fn admits(&self, config: &Config, plan: &Plan, more: usize) -> bool {
        let longest = self.longest.max(plan.levels_within(config.kill_within));
        // While every plan has its turn at once, a lease only has to cover its own plan.
        let none_waits = self.known && self.count + more <= config.concurrency.get();
        self.idle || none_waits || config.all_within(longest, self.count + more) <= self.within
    }

    /// Records that a plan whose levels take `levels` is in force now, and that `more` resources were added.
    pub(crate) fn add(&mut self, levels: Duration, more: usize) {
        self.longest = self.longest.max(levels);
        self.count += more;
    }
}
