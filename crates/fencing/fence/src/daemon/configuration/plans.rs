//! The plans in force, and the changes to them that have to wait.
//!
//! Other sites take a ticket over after its lease's `acquire-after`, and rely on the fence plan being over by
//! then. This daemon does not know `acquire-after`. So a change that makes fencing an armed resource take
//! longer is deferred until the lease ends, or until `sitegated` states that the lease leaves enough time. A
//! change that would lose track of something that was started is deferred until that has been fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use sitegate_backend::config::keys::FENCED;
use sitegate_backend::config::{Config, Hook, Join, Limits, Plan, ROSTER_TABLE, Resource};
use sitegate_backend::on_thread;
use sitegate_deadman::State;
use sitegate_fence_client::wire::{Name, Receipt};
use sitegate_host::causes::with_causes;
use sitegate_host::keys::LOG;
use sitegate_host::reload::{Accepted, Changes, list, period};
use sitegate_sans_io::fence::{ClientId, Edit};
use tracing::{info, warn};

use super::bound::{Allowed, Bound};
use super::removed::is_removed;
use crate::accepted;
use crate::daemon::pump::{Pump, is_unarmed};
use crate::definition::{Deferred, Definition};

#[derive(Debug)]
pub(crate) struct Plans {
    pub(crate) config: Config,
    /// The changes of a reload that cannot be in force yet.
    pub(crate) deferred: BTreeMap<Name, Pending>,
    /// The last receipts of resources that are not in `fenced.toml`, should they come back.
    pub(crate) forgotten: BTreeMap<Name, Arc<Receipt>>,
    /// The file's limits, if a start had to keep the earlier ones.
    pub(crate) deferred_limits: Option<Limits>,
    /// Earlier versions of the file, each with the resources that still have its plan.
    pub(crate) earlier: Vec<(String, BTreeSet<Name>)>,
    /// The clients that have asked for a reload in this turn, each with the resources whose plans it
    /// replaces.
    pub(crate) reloads_asked: Vec<(ClientId, Vec<Name>)>,
    /// The boots in which the open resources were armed, and this one.
    pub(crate) boots: BTreeSet<String>,
    /// The resources whose new steps need not wait for a fence, because the operator has overridden that.
    replacing: BTreeSet<Name>,
    /// Whether the configuration in force has been passed to the store.
    is_stored: bool,
    /// The number of the last call of `keep`, and a lock for the thread that writes.
    kept: Arc<(AtomicU64, Mutex<()>)>,
}

impl Plans {
    pub(crate) fn new(config: Config) -> Self {
        Self {
            config,
            deferred: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            deferred_limits: None,
            earlier: Vec::new(),
            reloads_asked: Vec::new(),
            boots: BTreeSet::new(),
            replacing: BTreeSet::new(),
            is_stored: false,
            kept: Arc::default(),
        }
    }

    /// Applies a new configuration, and reports the differences. The new steps of `replacing` also cover
    /// whatever the old ones have started.
    ///
    /// # Errors
    /// Names the settings that a running daemon cannot change. Nothing has changed then.
    pub(crate) fn replace(
        &mut self,
        pump: &mut Pump,
        new: Config,
        replacing: BTreeSet<Name>,
    ) -> Result<Changes, NeedsRestart> {
        let limits = new.limits();
        needs_restart(&self.config, &new, self.deferred_limits.as_ref() == Some(&limits))?;
        self.deferred_limits.take_if(|deferred| *deferred != limits);
        let mut changes = Changes::default();
        let old = &mut self.config;
        FENCED.compare(&mut changes, "", old, &new);
        LOG.compare(&mut changes, "", &old.log, &new.log);
        let old_text = mem::replace(&mut old.text, new.text);
        old.level_spans = new.level_spans;
        old.allow_uid = new.allow_uid;
        old.join_uid = new.join_uid;
        old.log = new.log;
        old.site = new.site;
        old.monitor_every = new.monitor_every;
        self.replacing = replacing;
        self.take_resources(pump, new.resources, &mut changes);
        self.take_up(pump, &Allowed::new(), &mut changes);
        self.note_origins(old_text);
        self.keep();
        Ok(changes)
    }

    /// Puts the deferred changes in force that need not wait any more; `None` if all still must.
    pub(crate) fn take_up_deferred(&mut self, pump: &mut Pump, allowed: &Allowed) -> Option<Changes> {
        let mut changes = Changes::default();
        let before = self.deferred.len();
        self.take_up(pump, allowed, &mut changes);
        (self.deferred.len() < before).then(|| {
            self.forget_origins();
            self.keep();
            info!("deferred changes are now in force: {}", list(changes.clone().finish()));
            changes
        })
    }

    fn take_resources(&mut self, pump: &Pump, new: BTreeMap<Name, Resource>, changes: &mut Changes) {
        let kill_within = self.config.kill_within;
        // This reload replaces the changes that an earlier one has deferred.
        self.deferred.clear();
        for (name, resource) in self.config.resources.iter().filter(|(name, _)| !new.contains_key(*name)) {
            let note = (!is_unarmed(pump, name)).then_some("keeps its fence plan until it has been fenced");
            changes.add(
                ["resource", name.as_str(), ""],
                Some(show_plan(&resource.plan, kill_within)),
                None,
                note,
            );
            self.deferred.insert(name.clone(), Pending::Gone);
        }
        for (name, resource) in new {
            let Some(current) = self.config.resources.get_mut(&name) else {
                self.deferred.insert(name, Pending::New(Box::new(resource)));
                continue;
            };
            let key = |field| ["resource", name.as_str(), field];
            let join = |join: &Join| format!("uid {} within {}", list(&join.uid), period(&join.within));
            changes.compare(key("join"), &current.join, &resource.join, |found| list(found.iter().map(join)));
            let after = |after: &Option<Duration>| list(after.iter().map(period));
            changes.compare(key("failover-after"), &current.failover_after, &resource.failover_after, after);
            changes.compare(key("same-files"), &current.same_files, &resource.same_files, |all| {
                list(all.iter().map(|it| it.display()))
            });
            changes.compare(key("accept"), &current.accepted, &resource.accepted, |all| list(all.iter()));
            current.same_files.clone_from(&resource.same_files);
            current.accepted.clone_from(&resource.accepted);
            current.failover_after = resource.failover_after;
            current.join = resource.join.clone();
            if !current.has_steps_of(&resource) {
                self.deferred.insert(name, Pending::Steps(Box::new(resource)));
            }
        }
    }

    fn take_up(&mut self, pump: &mut Pump, allowed: &Allowed, changes: &mut Changes) {
        let mut bound = Bound::new(&self.config, pump, allowed);
        for (name, deferred) in mem::take(&mut self.deferred) {
            if let Err(deferred) =
                self.take_up_one(pump, &name, deferred, allowed.get(&name), &mut bound, changes)
            {
                self.deferred.insert(name, deferred);
            }
        }
    }

    /// Puts one change in force, or returns it if it has to wait.
    fn take_up_one(
        &mut self,
        pump: &mut Pump,
        name: &Name,
        deferred: Pending,
        allowed: Option<&Duration>,
        bound: &mut Bound,
        changes: &mut Changes,
    ) -> Result<(), Pending> {
        let kill_within = self.config.kill_within;
        match deferred {
            Pending::New(resource) => {
                if !bound.admits(&self.config, &resource.plan, 1) {
                    return Err(Pending::New(resource));
                }
                changes.add(
                    ["resource", name.as_str(), ""],
                    None,
                    Some(show_plan(&resource.plan, kill_within)),
                    None,
                );
                bound.add(resource.plan.levels_within(kill_within), 1);
                let receipt = self.forgotten.remove(name);
                pump.add(name.clone(), resource.plan.schedule(kill_within), receipt);
                self.config.resources.insert(name.clone(), *resource);
            }
            Pending::Gone => {
                let Ok(receipt) = pump.remove(name) else { return Err(deferred) };
                self.config.resources.remove(name);
                self.forgotten.extend(receipt.map(|receipt| (name.clone(), receipt)));
            }
            Pending::Steps(mut resource) => {
                let fits_others = bound.admits(&self.config, &resource.plan, 0);
                let loses_track = self.waits_for_fence(name, &resource);
                let Some(current) = self.config.resources.get_mut(name) else { return Ok(()) };
                let within = resource.plan.within(kill_within);
                let edit = Edit {
                    loses_track,
                    is_longer: within > current.plan.within(kill_within) && !is_removed(&current.plan),
                    fits_lease: allowed.is_some_and(|allowed| within <= *allowed),
                    fits_others,
                };
                let schedule = (current.plan != resource.plan).then(|| resource.plan.schedule(kill_within));
                if pump.edit(name, edit, schedule.as_ref()).is_err() {
                    return Err(Pending::Steps(resource));
                }
                compare_steps(name, [current, &resource], kill_within, None, changes);
                bound.add(resource.plan.levels_within(kill_within), 0);
                current.swap_steps(&mut resource);
            }
        }
        Ok(())
    }

    /// Whether the steps `new` have to wait until the running resource `name` has been fenced.
    fn waits_for_fence(&self, name: &Name, new: &Resource) -> bool {
        let waits =
            if self.replacing.contains(name) { Resource::binds_nodes } else { Resource::must_outlast };
        self.config.resources.get(name).is_some_and(|old| waits(old, new))
    }

    /// The report of a reload: `changes`, and all deferred changes.
    pub(crate) fn report(&self, pump: &Pump, changes: Changes) -> Accepted {
        const OWN_LEASE: &str =
            "waits until the running lease ends, or its acquire-after is known to cover the longer plan";
        const OTHER_LEASES: &str =
            "would delay fencing of armed tickets; waits until their acquire-after is known to cover that";
        const STARTED: &str = "waits until what the old steps have started is fenced: if `sitegate fence test` passes, move the ticket, or \
                               revoke it and grant it again; otherwise see `sitegate reload --replace-plan`";
        const RESTART: &str =
            "would slow down fencing; restart sitegate-fenced while no ticket is armed here";
        let config = &self.config;
        let mut pending = Changes::default();
        let show = |plan| show_plan(plan, config.kill_within);
        for (name, deferred) in &self.deferred {
            match (deferred, config.resources.get(name)) {
                (Pending::New(resource), _) => {
                    pending.add(
                        ["resource", name.as_str(), ""],
                        None,
                        Some(show(&resource.plan)),
                        Some(OTHER_LEASES),
                    );
                }
                (Pending::Steps(new), Some(old)) => {
                    let why = match (is_unarmed(pump, name), self.waits_for_fence(name, new)) {
                        (true, _) => OTHER_LEASES,
                        (false, true) => STARTED,
                        (false, false) => OWN_LEASE,
                    };
                    compare_steps(name, [old, new], config.kill_within, Some(why), &mut pending);
                }
                _ => {}
            }
        }
        if let Some(new) = &self.deferred_limits {
            let [old, new] = [&config.limits(), new].map(|limits| {
                let watchdog = list(limits.watchdog.iter().map(|(_, timeout)| period(timeout)));
                [period(&limits.kill_within), limits.concurrency.to_string(), watchdog]
            });
            for ((field, old), new) in
                ["kill-within", "concurrency", "watchdog.timeout"].into_iter().zip(old).zip(new)
            {
                if old != new {
                    pending.differs(["", "", field], old, new, Some(RESTART));
                }
            }
        }
        let waits_for_leases = self.deferred.iter().any(|(name, deferred)| match deferred {
            Pending::New(_) => true,
            Pending::Steps(new) => {
                is_unarmed(pump, name) || is_fencing(pump, name) || !self.waits_for_fence(name, new)
            }
            Pending::Gone => false,
        });
        Accepted { changes: changes.finish(), pending: pending.finish(), waits_for_leases }
    }

    /// Notes which resources keep their plan of `old_text`, the file that has just been replaced.
    pub(crate) fn note_origins(&mut self, old_text: String) {
        let is_noted = |name: &&Name| self.earlier.iter().any(|(_, names)| names.contains(*name));
        let names = self.deferred.keys().filter(|name| !is_noted(name)).cloned().collect();
        self.earlier.push((old_text, names));
        self.forget_origins();
    }

    /// Forgets the earlier files that no plan in force comes from.
    pub(crate) fn forget_origins(&mut self) {
        self.earlier.retain_mut(|(_, names)| {
            names.retain(|name| matches!(self.deferred.get(name), Some(Pending::Steps(_) | Pending::Gone)));
            !names.is_empty()
        });
    }

    /// Records the configuration in force for the next start. A separate thread writes it, because the
    /// runtime directory may hang.
    fn keep(&mut self) {
        self.is_stored = false;
        if let Err(error) = on_thread("accepted", self.keeper()) {
            warn!("a restart would find an earlier configuration in force: cannot start a thread: {error}");
        }
    }

    /// The configuration in force, for the store, if it has changed since the last call.
    pub(crate) fn take_definition(&mut self) -> Option<Definition> {
        (!mem::replace(&mut self.is_stored, true)).then(|| Definition {
            text: self.config.text.clone(),
            deferred: self.differences(),
            boots: self.boots.clone(),
        })
    }

    fn differences(&self) -> Deferred {
        let absent = self.deferred.iter().filter(|(_, deferred)| matches!(deferred, Pending::New(_)));
        Deferred {
            limits: self.deferred_limits.as_ref().map(|_| self.config.limits()),
            earlier: self.earlier.clone(),
            absent: absent.map(|(name, _)| name.clone()).collect(),
        }
    }

    /// The work of [`keep`](Self::keep). It does nothing if a later call has overtaken it.
    pub(crate) fn keeper(&self) -> impl FnOnce() + Send + 'static {
        let deferred = self.differences();
        let directory = self.config.runtime_dir.clone();
        let text = self.config.text.clone();
        let kept = Arc::clone(&self.kept);
        let number = kept.0.fetch_add(1, Ordering::Relaxed) + 1;
        move || {
            let _writing = kept.1.lock().unwrap_or_else(PoisonError::into_inner);
            // In this order: a file with a longer plan must never be found without the record that the plan
            // is deferred.
            if kept.0.load(Ordering::Relaxed) == number
                && let Err(error) = deferred.keep(&directory).and_then(|()| accepted::keep(&directory, &text))
            {
                warn!("a restart would not know which fence plans are in force: {}", with_causes(&error));
            }
        }
    }
}

/// A deferred change of a resource.
#[derive(Debug)]
pub(crate) enum Pending {
    New(Box<Resource>),
    /// New hooks and a new plan.
    Steps(Box<Resource>),
    Gone,
}

fn is_fencing(pump: &Pump, name: &Name) -> bool {
    pump.view(name).is_some_and(|view| matches!(view.state, State::Fencing { .. }))
}

/// Adds the differences between the hooks and plans of two versions of a resource.
fn compare_steps(
    name: &Name,
    [old, new]: [&Resource; 2],
    kill_within: Duration,
    note: Option<&str>,
    changes: &mut Changes,
) {
    let key = |field| ["resource", name.as_str(), field];
    let [old_hooks, new_hooks] = [old, new].map(|Resource { start, announcements, stop, status, .. }| {
        let [start, stop, status] = [start, stop, status].map(|hook| Vec::from_iter(hook.as_deref()));
        [start, announcements.iter().collect(), stop, status]
    });
    for ((field, old), new) in
        ["start", "announce", "stop", "status"].into_iter().zip(old_hooks).zip(new_hooks)
    {
        if old != new {
            let [old, new] = [old, new].map(|hooks| list(hooks.into_iter().map(show_hook)));
            changes.differs(key(field), old, new, note);
        }
    }
    if old.plan != new.plan {
        let [old, new] = [old, new].map(|resource| show_plan(&resource.plan, kill_within));
        changes.differs(key("fence"), old, new, note);
    }
}

/// Arguments and options may hold passwords, and are left out.
fn show_plan(plan: &Plan, kill_within: Duration) -> String {
    let levels = plan.levels.iter().map(|level| format!("{} {}", level.name(), period(&level.within)));
    format!("{} (worst case {})", list(levels), period(&plan.within(kill_within)))
}

fn show_hook(hook: &Hook) -> String {
    format!("{} within {}", hook.driver.subject(), period(&hook.within))
}

/// Refuses settings that a running daemon cannot change, or that would make fencing all resources take longer
/// than the other sites rely on.
fn needs_restart(old: &Config, new: &Config, limits_are_deferred: bool) -> Result<(), NeedsRestart> {
    let mut what = FENCED.needing_restart(old, new);
    what.extend((old.watchdog != new.watchdog).then_some("watchdog"));
    what.extend((old.roster != new.roster).then_some(ROSTER_TABLE));
    what.extend(LOG.needing_restart(&old.log, &new.log));
    what.retain(|key| !(limits_are_deferred && ["concurrency", "kill-within", "watchdog"].contains(key)));
    if what.is_empty() { Ok(()) } else { Err(NeedsRestart(what)) }
}

/// The settings that a reload would change and cannot.
#[derive(Debug, thiserror::Error)]
#[error("error: a reload cannot change: {}\nhint: {}", .0.join(", "), self.hint())]
pub(crate) struct NeedsRestart(Vec<&'static str>);

impl NeedsRestart {
    fn hint(&self) -> &'static str {
        if self.0.iter().any(|key| ["state-dir", "runtime-dir", "socket"].contains(key)) {
            "move or revoke this site's tickets, then restart sitegate-fenced"
        } else {
            "restart sitegate-fenced; that fences nothing"
        }
    }
}
