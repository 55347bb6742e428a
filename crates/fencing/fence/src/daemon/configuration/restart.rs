//! A start with an edited `fenced.toml` while something is armed. The other sites rely on the plans that were
//! in force, so whatever would make fencing take longer, or lose track of what was started, is deferred, as
//! it is on a reload.

use std::collections::BTreeSet;
use std::mem;
use std::path::Path;

use sitegate_backend::config::{Config, Limits};
use sitegate_fence_client::wire::Name;
use tracing::{error, warn};

use super::deferred::{in_force_before, of_this_boot};
use super::plans::{Pending, Plans};
use crate::definition::{Definition, DefinitionError};

/// The plans to start with. `config` was read from `path`. `open` are the resources that are armed or being
/// fenced, since the boots `armed_in`.
pub(crate) fn plans_at_start(
    config: Config,
    path: &Path,
    open: &BTreeSet<Name>,
    armed_in: &BTreeSet<String>,
) -> Plans {
    let mut plans = Plans::new(config);
    if !open.is_empty()
        && let Err(why) = carry_on(&mut plans, path, open, armed_in)
    {
        error!("cannot tell which fence plans were in force; using {} as it is: {why}", path.display());
    }
    plans
}

fn carry_on(
    plans: &mut Plans,
    path: &Path,
    open: &BTreeSet<Name>,
    armed_in: &BTreeSet<String>,
) -> Result<(), DefinitionError> {
    // The copy in the runtime directory is also kept while the disk fails, and by earlier releases.
    let (text, deferred, is_same_boot) = match of_this_boot(&plans.config.runtime_dir) {
        Ok(Some((text, deferred))) => (text, deferred, true),
        lost => match Definition::read(&plans.config.state_dir)?.filter(|it| it.covers(armed_in)) {
            Some(stored) => (stored.text, stored.deferred, lost.is_err()),
            None => return lost.map(drop),
        },
    };
    if let Some(before) = in_force_before(&plans.config, path, &text, &deferred)? {
        // No deadline outlives a boot.
        if is_same_boot {
            keep_limits(plans, &before);
        }
        plans.earlier = deferred.earlier;
        keep_plans(plans, before, open);
    }
    Ok(())
}

fn keep_limits(plans: &mut Plans, before: &Config) {
    let old = before.limits();
    let new = plans.config.limits();
    let count = before.resources.len();
    let more_turns = count.div_ceil(new.concurrency.get()) > count.div_ceil(old.concurrency.get());
    let slower_watchdog = match (&old.watchdog, &new.watchdog) {
        (Some((_, old)), Some((_, new))) => new > old,
        (Some(_), None) => before.resources.values().any(|resource| resource.plan.ends_in_watchdog()),
        (None, _) => false,
    };
    let kept = Limits {
        kill_within: old.kill_within.min(new.kill_within),
        concurrency: if more_turns { old.concurrency } else { new.concurrency },
        watchdog: if slower_watchdog { old.watchdog } else { new.watchdog.clone() },
    };
    if kept != new {
        warn!(
            "keeping the old kill-within, concurrency or watchdog: the new values would slow down fencing while tickets are armed"
        );
        plans.config.set_limits(kept);
        plans.deferred_limits = Some(new);
    }
}

fn keep_plans(plans: &mut Plans, mut before: Config, open: &BTreeSet<Name>) {
    let kill_within = plans.config.kill_within;
    for (name, mut resource) in mem::take(&mut plans.config.resources) {
        match before.resources.remove(&name) {
            Some(mut old)
                if resource.plan.within(kill_within) > old.plan.within(kill_within)
                    || open.contains(&name) && old.must_outlast(&resource) =>
            {
                resource.swap_steps(&mut old);
                plans.deferred.insert(name.clone(), Pending::Steps(Box::new(old)));
            }
            None if !open.contains(&name) => {
                plans.deferred.insert(name, Pending::New(Box::new(resource)));
                continue;
            }
            _ => {}
        }
        plans.config.resources.insert(name, resource);
    }
    for (name, resource) in before.resources.into_iter().filter(|(name, _)| open.contains(name)) {
        plans.deferred.insert(name.clone(), Pending::Gone);
        plans.config.resources.insert(name, resource);
    }
    plans.note_origins(before.text);
}
