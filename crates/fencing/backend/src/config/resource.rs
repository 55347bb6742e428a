//! A resource: how it is started, stopped, monitored, joined and fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::path::PathBuf;
use std::time::Duration;

use sitegate_fence_client::wire::Name;
use sitegate_host::causes::with_causes;
use sitegate_host::spawn::{SpawnError, inspect};
use sitegate_host::user::{User, UserError};

use crate::config::plan::Plan;
use crate::{Driver, Reach, Step};

/// The default time that a joined process has to end after SIGTERM, as is usual with service managers.
pub(crate) const DEFAULT_JOIN_WITHIN: Duration = Duration::from_secs(10);

/// A resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// The hook that starts the resource.
    pub start: Option<Box<Hook>>,
    /// The `start` hooks that only direct clients to the resource, and are repeated while it runs. `start`
    /// includes them only if another step follows them.
    pub announcements: Vec<Hook>,
    /// The hook that stops the resource gracefully.
    pub stop: Option<Box<Hook>>,
    /// The hook that reports whether the resource runs here: it exits with 0 if so, and with 3 if not.
    pub status: Option<Box<Hook>>,
    /// How long `status` may report the started service as down before the site gives the ticket up; `None`
    /// to keep the ticket.
    pub failover_after: Option<Duration>,
    /// The users who may join the resource.
    pub join: Option<Join>,
    /// The plan that makes certain that the resource no longer runs.
    pub plan: Plan,
    /// The files and directories that must be equal at all sites.
    pub same_files: Box<[PathBuf]>,
    /// The names of the findings that the user has accepted.
    pub accepted: Box<[String]>,
}

/// The users who may join a resource, so that a process of theirs is fenced with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The allowed users. Nobody else may join, not even root.
    pub uid: Vec<u32>,
    /// How long a joined process may take to end after SIGTERM.
    pub within: Duration,
}

/// A `start`, `stop` or `status` hook with its time limit. With `then`, it consists of the hooks of all
/// steps.
pub type Hook = Step;

impl Resource {
    /// The resource's individual hooks.
    pub fn hooks(&self) -> impl Iterator<Item = &Hook> {
        let hooks = [&self.start, &self.stop, &self.status].into_iter().filter_map(Option::as_deref);
        hooks.flat_map(Hook::parts).filter(|hook| !hook.is_announcement()).chain(&self.announcements)
    }

    /// Whether the resource has the same hooks and plan as `other`.
    #[must_use]
    pub fn has_steps_of(&self, other: &Self) -> bool {
        let Self {
            start,
            announcements,
            stop,
            status,
            plan,
            failover_after: _,
            join: _,
            same_files: _,
            accepted: _,
        } = other;
        (&self.start, &self.announcements, &self.stop, &self.status, &self.plan)
            == (start, announcements, stop, status, plan)
    }

    /// Exchanges hooks and plans. They only ever change together, because a plan is written for what the
    /// hooks start.
    pub fn swap_steps(&mut self, other: &mut Self) {
        mem::swap(self, other);
        mem::swap(&mut self.failover_after, &mut other.failover_after);
        mem::swap(&mut self.join, &mut other.join);
        mem::swap(&mut self.same_files, &mut other.same_files);
        mem::swap(&mut self.accepted, &mut other.accepted);
    }

    /// A driver that may have started something that `new` does not know: a step that is gone or starts
    /// something else, or a unit or ticket that only a level names. A new way to stop the same thing does not
    /// count, so a wrong level can be corrected.
    fn orphaned_by(&self, new: &Self) -> Option<&Driver> {
        let step = self.steps().find(|step| !new.steps().any(|kept| kept == *step));
        step.or_else(|| {
            let names_a_workload = |level: &&Driver| {
                level.descriptor().hook.is_some() && level.descriptor().reach != Reach::Contained
            };
            let is_kept = |level: &Driver| new.plan.drivers().any(|kept| kept.has_subject_of(level));
            self.plan.drivers().filter(names_a_workload).find(|level| !is_kept(level))
        })
    }

    /// Whether `new` both starts and checks something more, so that it would find a healthy service down.
    fn would_fail_status_of(&self, new: &Self) -> bool {
        let known = self.status.as_deref().map_or(&[][..], Hook::parts);
        let mut checks = new.status.iter().flat_map(|status| status.parts());
        new.steps().any(|step| !self.steps().any(|old| old == step))
            && checks.any(|check| !known.iter().any(|old| old.driver == check.driver))
    }

    /// Whether `new` must wait until the resource that runs under this definition has been fenced.
    #[must_use]
    pub fn must_outlast(&self, new: &Self) -> bool {
        self.orphaned_by(new).is_some() || self.would_fail_status_of(new) || self.binds_nodes(new)
    }

    /// Whether `new` is too short for the site's nodes: one that misses it keeps a deadline that assumes this
    /// plan.
    #[must_use]
    pub fn binds_nodes(&self, new: &Self) -> bool {
        let within = |resource: &Self| resource.plan.levels_within(Duration::ZERO);
        self.plan.waits_for_nodes() && within(new) < within(self)
    }

    /// The drivers that start something.
    pub fn steps(&self) -> impl Iterator<Item = &Driver> {
        let steps = self.start.iter().flat_map(|start| start.parts());
        steps.filter(|step| !step.is_announcement()).map(|step| &step.driver)
    }

    /// The resource's programs that cannot be run, and its users that do not exist. `users` caches the
    /// lookups. Blocks as long as file systems and the name service do.
    pub(crate) fn unusable_programs<'r>(
        &'r self,
        users: &mut BTreeMap<&'r str, Option<UserError>>,
    ) -> Vec<SpawnError> {
        unusable(&Vec::from_iter(self.drivers()), users)
    }

    /// The sum of the limits of the `start` hooks, without those that wait for as long as their driver sees progress.
    #[must_use]
    pub fn start_within(&self) -> Option<Duration> {
        let parts = self.start.as_ref()?.parts().iter();
        Some(
            parts
                .filter(|it| it.driver.descriptor().start_within != Some(it.within))
                .map(|it| it.within)
                .sum(),
        )
    }

    /// Why this host could not run the resource's hooks. A broken level or announcement does not count: it is
    /// a configuration error, but the service would run. May block.
    #[must_use]
    pub fn why_unready(&self) -> Option<String> {
        let mut starts =
            self.start.iter().flat_map(|start| start.parts()).filter(|step| !step.is_announcement());
        let hooks = self.hooks().filter(|hook| !hook.is_announcement());
        let hooks = Vec::from_iter(hooks.map(|hook| &hook.driver));
        unusable(&hooks, &mut BTreeMap::new())
            .first()
            .map(|error| with_causes(error))
            .or_else(|| starts.find_map(|step| step.with_levels(self.plan.drivers()).why_unready()))
    }

    /// The drivers of the resource's individual hooks, then those of its individual levels.
    pub fn drivers(&self) -> impl Iterator<Item = &Driver> {
        self.hooks().map(|hook| &hook.driver).chain(self.plan.drivers())
    }

    /// The tickets in a cluster that its hooks and levels name, each with the back end's name. In a valid
    /// file all are the same.
    pub(crate) fn cluster_tickets(&self) -> impl Iterator<Item = (&'static str, &Name)> {
        self.drivers().filter_map(|driver| Some((driver.descriptor().name, driver.cluster_ticket()?)))
    }
}

fn unusable<'r>(drivers: &[&'r Driver], users: &mut BTreeMap<&'r str, Option<UserError>>) -> Vec<SpawnError> {
    let programs = drivers.iter().flat_map(|driver| driver.programs());
    let mut unusable: Vec<SpawnError> = programs.filter_map(|program| inspect(&program).err()).collect();
    for user in drivers.iter().filter_map(|driver| driver.user()).collect::<BTreeSet<_>>() {
        unusable.extend(users.entry(user).or_insert_with(|| User::find(user).err()).clone().map(Into::into));
    }
    unusable
}
