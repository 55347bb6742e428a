//! How long fencing everything at once takes: the other sites count with that as long as anything is armed here, since each fence
//! waits for its turn among all others (docs/fencing.md, "Plans").

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_deadman::State;
use sitegate_fence_client::wire::Name;

use super::core::Core;
use crate::plan::Plan;

/// How long fencing may take, for the armed resources whose lease `sitegated` has described.
pub(super) type Allowed = BTreeMap<Name, Duration>;

/// What a reload may not raise while anything is armed or being fenced.
#[derive(Debug)]
pub(super) struct Bound {
    /// Nobody counts with it.
    idle: bool,
    /// Whether the leases of all armed resources are known.
    known: bool,
    within: Duration,
    longest: Duration,
    count: usize,
}

impl Core {
    /// As things stand.
    pub(super) fn bound(&self, allowed: &Allowed) -> Bound {
        let in_use = self.pump.deadman().views().filter(|(_, view)| view.state != State::Unarmed);
        // `None` sorts first, so one unknown lease is enough.
        let least = (!allowed.is_empty())
            .then(|| in_use.map(|(name, _)| allowed.get(name).copied()).min())
            .flatten()
            .flatten();
        Bound {
            idle: self.is_idle(),
            known: least.is_some(),
            within: self.plans.config.all_fenced_within(None).max(least.unwrap_or_default()),
            longest: self.plans.config.longest_levels(),
            count: self.plans.config.resources.len(),
        }
    }

    /// Whether `plan` keeps to the bound, beside all others and `more` resources.
    pub(super) fn keeps(&self, bound: &Bound, plan: &Plan, more: usize) -> bool {
        let longest = bound.longest.max(plan.levels_within(self.plans.config.kill_within));
        // While every plan has its turn at once, a lease only has to cover its own plan.
        let none_waits = bound.known && bound.count + more <= self.plans.config.concurrency.get();
        bound.idle || none_waits || self.plans.config.all_within(longest, bound.count + more) <= bound.within
    }
}

impl Bound {
    /// A plan whose levels take `levels` is in force now, and `more` resources were added.
    pub(super) fn add(&mut self, levels: Duration, more: usize) {
        self.longest = self.longest.max(levels);
        self.count += more;
    }
}
