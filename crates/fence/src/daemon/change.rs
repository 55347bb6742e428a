//! Puts another `fenced.toml` in force.
//!
//! Other sites take a ticket over after its lease's `acquire-after`, and rely on the fence plan being over by then. This daemon does
//! not know `acquire-after`. So a change that makes fencing an armed resource take longer is deferred until the lease ends, or until
//! `sitegated` states that the lease leaves enough time ([`Core::allow`]).

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use sitegate_deadman::State;
use sitegate_fence_client::request::reloaded_line;
use sitegate_fence_client::wire::Name;
use sitegate_host::reload::{Allowance, Changes, Report, list, period};
use tracing::{info, warn};

use super::bound::{Allowed, Bound};
use super::core::Core;
use super::plans::Coming;
use super::setup::raise_open_files;
use crate::config::{Config, Hook, Join, Resource, Work};
use crate::drivers::AnyDriver;
use crate::plan::Plan;

impl Core {
    /// Takes another configuration, and reports the differences.
    ///
    /// # Errors
    /// What a running daemon cannot change; then nothing has changed.
    pub(super) fn reload(&mut self, new: Config) -> Result<Report, String> {
        let limits = new.limits();
        needs_restart(&self.plans.config, &new, self.plans.deferred_limits.as_ref() == Some(&limits))?;
        self.plans.deferred_limits.take_if(|deferred| *deferred != limits);
        let (mut changes, old) = (Changes::default(), &mut self.plans.config);
        changes.compare(["", "", "allow-uid"], &old.allow_uid, &new.allow_uid, |uids| list(uids));
        changes.compare(["", "", "site"], &old.site, &new.site, |site| list(site));
        changes.compare_log(&old.log, &new.log);
        let old_text = mem::replace(&mut old.text, new.text);
        (old.level_spans, old.allow_uid, old.join_uid) = (new.level_spans, new.allow_uid, new.join_uid);
        (old.log, old.site) = (new.log, new.site.clone());
        if let Some(site) = new.site {
            self.site.set(site);
        }
        self.take_resources(new.resources, &mut changes);
        self.take_up(&Allowed::new(), &mut changes);
        self.plans.note_origins(old_text);
        self.plans.keep();
        self.resources_changed();
        let report = self.report(changes);
        if !report.changes.is_empty() {
            self.tell_of_reload();
        }
        Ok(report)
    }

    /// Puts the deferred changes in force that fit `leases`.
    pub(super) fn allow(&mut self, leases: &[Allowance]) -> Report {
        let armed = leases.iter().filter_map(|(name, token, ms)| {
            let name = Name::new(name).ok()?;
            let state = self.pump.view(&name)?.state;
            matches!(state, State::Armed { token: armed, .. } if armed.0 == *token)
                .then(|| (name, Duration::from_millis(*ms)))
        });
        let changes = self.take_up_deferred(&armed.collect());
        self.report(changes)
    }

    /// After each turn: whether what had to wait still has to.
    pub(super) fn take_up_what_comes(&mut self) {
        if !self.plans.coming.is_empty() {
            self.take_up_deferred(&Allowed::new());
        }
    }

    fn take_up_deferred(&mut self, allowed: &Allowed) -> Changes {
        let (mut changes, before) = (Changes::default(), self.plans.coming.len());
        self.take_up(allowed, &mut changes);
        if self.plans.coming.len() < before {
            self.resources_changed();
            self.plans.forget_origins();
            self.plans.keep();
            info!("deferred changes are now in force: {}", list(changes.clone().finish()));
            self.tell_of_reload();
        }
        changes
    }

    fn take_resources(&mut self, new: BTreeMap<Name, Resource>, changes: &mut Changes) {
        let kill_within = self.plans.config.kill_within;
        // What an earlier reload has deferred is no longer wanted, unless this one says so too.
        self.plans.coming.clear();
        for (name, resource) in
            self.plans.config.resources.iter().filter(|(name, _)| !new.contains_key(*name))
        {
            let note = (!self.is_unarmed(name)).then_some("keeps its fence plan until it has been fenced");
            changes.add(
                ["resource", name.as_str(), ""],
                Some(show_plan(&resource.plan, kill_within)),
                None,
                note,
            );
            self.plans.coming.insert(name.clone(), Coming::Gone);
        }
        for (name, resource) in new {
            let Some(current) = self.plans.config.resources.get_mut(&name) else {
                self.plans.coming.insert(name, Coming::New(Box::new(resource)));
                continue;
            };
            let key = |field| ["resource", name.as_str(), field];
            let hook = |hook: &Option<Box<Hook>>| list(hook.as_deref().map(show_hook));
            let join = |join: &Join| format!("uid {} within {}", list(&join.uid), period(&join.within));
            changes.compare(key("start"), &current.start, &resource.start, hook);
            changes.compare(key("stop"), &current.stop, &resource.stop, hook);
            changes.compare(key("status"), &current.status, &resource.status, hook);
            changes.compare(key("join"), &current.join, &resource.join, |found| list(found.iter().map(join)));
            (current.start, current.stop) = (resource.start, resource.stop);
            (current.status, current.join) = (resource.status, resource.join);
            if current.plan != resource.plan {
                self.plans.coming.insert(name, Coming::Plan(resource.plan));
            }
        }
    }

    fn resources_changed(&self) {
        raise_open_files(&self.plans.config);
        self.cluster.watch(self.plans.config.pacemaker_tickets());
    }

    fn take_up(&mut self, allowed: &Allowed, changes: &mut Changes) {
        let mut bound = self.bound(allowed);
        for (name, coming) in mem::take(&mut self.plans.coming) {
            if let Err(coming) = self.take_up_one(&name, coming, allowed.get(&name), &mut bound, changes) {
                self.plans.coming.insert(name, coming);
            }
        }
    }

    /// Gives `coming` back if it has to wait.
    fn take_up_one(
        &mut self,
        name: &Name,
        coming: Coming,
        allowed: Option<&Duration>,
        bound: &mut Bound,
        changes: &mut Changes,
    ) -> Result<(), Coming> {
        let kill_within = self.plans.config.kill_within;
        match coming {
            Coming::New(resource) => {
                if !self.keeps(bound, &resource.plan, 1) {
                    return Err(Coming::New(resource));
                }
                changes.add(
                    ["resource", name.as_str(), ""],
                    None,
                    Some(show_plan(&resource.plan, kill_within)),
                    None,
                );
                bound.add(resource.plan.levels_within(kill_within), 1);
                let receipt = self.plans.forgotten.remove(name);
                self.pump.add(name.clone(), resource.plan.schedule(kill_within), receipt);
                self.plans.config.resources.insert(name.clone(), *resource);
            }
            Coming::Gone => {
                let Ok(receipt) = self.pump.remove(name) else { return Err(coming) };
                self.plans.config.resources.remove(name);
                self.plans.forgotten.extend(receipt.map(|receipt| (name.clone(), receipt)));
            }
            Coming::Plan(plan) => {
                let keeps = self.keeps(bound, &plan, 0);
                let is_fencing =
                    self.pump.view(name).is_some_and(|view| matches!(view.state, State::Fencing { .. }));
                let Some(current) = self.plans.config.resources.get_mut(name) else { return Ok(()) };
                let (old, new) = (current.plan.within(kill_within), plan.within(kill_within));
                let is_no_longer = new <= old || is_removed(&current.plan);
                let armed_too = is_no_longer || allowed.is_some_and(|allowed| new <= *allowed);
                // Replacing a plan whose levels have all failed matters more than any time limit.
                if !(keeps || is_no_longer || is_fencing)
                    || self.pump.reschedule(name, &plan.schedule(kill_within), armed_too).is_err()
                {
                    return Err(Coming::Plan(plan));
                }
                let [old, new] = [&current.plan, &plan].map(|plan| show_plan(plan, kill_within));
                changes.differs(["resource", name.as_str(), "fence"], old, new, None);
                bound.add(plan.levels_within(kill_within), 0);
                current.plan = plan;
            }
        }
        Ok(())
    }

    /// `changes`, and all that is deferred.
    pub(super) fn report(&self, changes: Changes) -> Report {
        const OWN_LEASE: &str =
            "waits until the running lease ends, or its acquire-after is known to cover the longer plan";
        const OTHER_LEASES: &str =
            "would delay fencing of armed tickets; waits until their acquire-after is known to cover that";
        const RESTART: &str =
            "would slow down fencing; restart sitegate-fenced while no ticket is armed here";
        let (config, mut pending) = (&self.plans.config, Changes::default());
        let show = |plan| show_plan(plan, config.kill_within);
        for (name, coming) in &self.plans.coming {
            let key = |field| ["resource", name.as_str(), field];
            match (coming, config.resources.get(name)) {
                (Coming::New(resource), _) => {
                    pending.add(key(""), None, Some(show(&resource.plan)), Some(OTHER_LEASES));
                }
                (Coming::Plan(plan), Some(old)) => {
                    let why = if self.is_unarmed(name) { OTHER_LEASES } else { OWN_LEASE };
                    pending.differs(key("fence"), show(&old.plan), show(plan), Some(why));
                }
                _ => {}
            }
        }
        if let Some(new) = &self.plans.deferred_limits {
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
        let waits_for_leases = self.plans.coming.values().any(|coming| !matches!(coming, Coming::Gone));
        Report { changes: changes.finish(), pending: pending.finish(), waits_for_leases }
    }

    /// Those who watch learn what can be armed now, and how long fencing it takes.
    fn tell_of_reload(&mut self) {
        match reloaded_line(&self.status()) {
            Ok(line) => self.tell_watchers(&line),
            Err(error) => warn!("cannot tell clients of the reload: {error}"),
        }
    }
}

/// Arguments and options may hold passwords, and are left out.
fn show_plan(plan: &Plan, kill_within: Duration) -> String {
    let levels = plan.levels.iter().map(|level| format!("{} {}", level.driver.name(), period(&level.within)));
    format!("{} (worst case {})", list(levels), period(&plan.within(kill_within)))
}

fn show_hook(hook: &Hook) -> String {
    let work = match &hook.work {
        Work::Command(command) => command[0].clone(),
        Work::Unit(unit) => unit.to_string(),
        Work::Ticket(ticket) => format!("ticket {ticket}"),
    };
    format!("{work} within {}", period(&hook.within))
}

/// The plan that stands for one that nobody knows: anything is better.
fn is_removed(plan: &Plan) -> bool {
    plan.levels.iter().any(|level| level.driver == AnyDriver::Removed)
}

/// Refuses what a running daemon cannot change, or what would make every fence at once take longer than was counted with.
fn needs_restart(old: &Config, new: &Config, limits_are_deferred: bool) -> Result<(), String> {
    let differs = [
        ("state-dir", old.state_dir != new.state_dir),
        ("runtime-dir", old.runtime_dir != new.runtime_dir),
        ("socket", old.socket != new.socket),
        ("concurrency", old.concurrency != new.concurrency && !limits_are_deferred),
        ("kill-within", old.kill_within != new.kill_within && !limits_are_deferred),
        ("status-every", old.status_every != new.status_every),
        ("containment or cgroup-parent", old.containment != new.containment),
        ("watchdog", old.watchdog != new.watchdog && !limits_are_deferred),
        ("pacemaker", old.roster != new.roster),
        ("log format", old.log.format != new.log.format),
    ];
    let what: Vec<&str> = differs.iter().filter(|(_, differs)| *differs).map(|(what, _)| *what).collect();
    if what.is_empty() {
        return Ok(());
    }
    Err(format!(
        "error: a reload cannot change: {}\nhint: restart sitegate-fenced; that fences nothing",
        what.join(", ")
    ))
}
