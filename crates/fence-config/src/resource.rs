//! A resource: how it is started, stopped, looked at, joined and fenced.

use std::time::Duration;

use sitegate_backend::{Driver, Step};
use sitegate_fence_client::wire::Name;

use crate::plan::Plan;

/// How long what has joined may take to end after SIGTERM, as service managers leave it.
pub(crate) const DEFAULT_JOIN_WITHIN: Duration = Duration::from_secs(10);

/// A resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// Starts it.
    pub start: Option<Box<Hook>>,
    /// The `start` hooks that only tell clients where it runs, which are repeated while it is started. `start` includes them only if
    /// it starts something after them.
    pub announcements: Vec<Hook>,
    /// Stops it gracefully.
    pub stop: Option<Box<Hook>>,
    /// Tells whether it runs here: exits with 0 if so, with 3 if not.
    pub status: Option<Box<Hook>>,
    /// How long `status` may report the started service as down before the site gives the ticket up; `None` to keep the ticket.
    pub failover_after: Option<Duration>,
    /// Who may join it.
    pub join: Option<Join>,
    /// Makes certain that it no longer runs.
    pub plan: Plan,
}

/// Who may join a resource: have a process of theirs fenced with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// These users; nobody else, not even root.
    pub uid: Vec<u32>,
    /// How long what has joined may take to end once it was asked to.
    pub within: Duration,
}

/// What starts, stops or tells of a resource, with its time limit. With `then`, it consists of the hooks of all steps.
pub type Hook = Step;

impl Resource {
    /// Its single hooks.
    pub fn hooks(&self) -> impl Iterator<Item = &Hook> {
        let hooks = [&self.start, &self.stop, &self.status].into_iter().filter_map(Option::as_deref);
        hooks.flat_map(Hook::parts).filter(|hook| !hook.is_announcement()).chain(&self.announcements)
    }

    /// One of several steps that the plan would not stop. A reload can add a step while the longer plan that stops it has to wait.
    #[must_use]
    pub fn unfenced_step(&self) -> Option<&Driver> {
        let steps = self.start.as_deref().map(Hook::parts).filter(|steps| steps.len() > 1)?;
        steps.iter().map(|step| &step.driver).find(|driver| !self.plan.stops(driver))
    }

    /// The drivers of its single hooks, then those of its single levels.
    pub fn drivers(&self) -> impl Iterator<Item = &Driver> {
        self.hooks().map(|hook| &hook.driver).chain(self.plan.drivers())
    }

    /// The tickets in a cluster that its hooks and levels name, each with the back end's name. In a valid file all are the same.
    pub(crate) fn cluster_tickets(&self) -> impl Iterator<Item = (&'static str, &Name)> {
        self.drivers().filter_map(|driver| Some((driver.descriptor().name, driver.cluster_ticket()?)))
    }
}
