//! A resource: how it is started, stopped, looked at, joined and fenced.

use std::time::Duration;

use sitegate_fence_client::wire::Name;

use crate::drivers::AnyDriver;
use crate::plan::Plan;
use crate::systemd::UnitName;

/// How long what has joined may take to end after SIGTERM, as service managers leave it.
pub(super) const DEFAULT_JOIN_WITHIN: Duration = Duration::from_secs(10);

/// A resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// Starts it.
    pub start: Option<Box<Hook>>,
    /// Stops it gracefully.
    pub stop: Option<Box<Hook>>,
    /// Tells whether it runs here: exits with 0 if so, with 3 if not.
    pub status: Option<Box<Hook>>,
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

/// What starts, stops or tells of a resource, with its time limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hook {
    /// What does it.
    pub work: Work,
    /// How long it may take.
    pub within: Duration,
}

/// What does what a [`Hook`] is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// A program: absolute path and arguments; at least the path.
    Command(Vec<String>),
    /// systemd, with this unit.
    Unit(UnitName),
    /// Pacemaker, with this ticket.
    Ticket(Name),
}

impl Resource {
    pub(super) fn hooks(&self) -> impl Iterator<Item = &Hook> {
        [&self.start, &self.stop, &self.status].into_iter().filter_map(Option::as_deref)
    }

    /// The units of systemd that hooks and levels name.
    #[must_use]
    pub fn units(&self) -> Vec<&UnitName> {
        let of_hooks = self.hooks().filter_map(|hook| match &hook.work {
            Work::Unit(unit) => Some(unit),
            Work::Command(_) | Work::Ticket(_) => None,
        });
        let of_levels = self.plan.levels.iter().filter_map(|level| match &level.driver {
            AnyDriver::Systemd(systemd) => Some(&systemd.unit),
            _ => None,
        });
        of_hooks.chain(of_levels).collect()
    }

    /// What the level for `unit` lists in `kill-is-enough`; hooks with that unit follow it.
    pub(crate) fn kill_is_enough(&self, unit: &UnitName) -> Vec<UnitName> {
        let listed = self.plan.levels.iter().find_map(|level| match &level.driver {
            AnyDriver::Systemd(systemd) if systemd.unit == *unit => Some(systemd.kill_is_enough.clone()),
            _ => None,
        });
        listed.unwrap_or_default()
    }

    /// The tickets of Pacemaker that hooks and levels name.
    pub(super) fn tickets(&self) -> impl Iterator<Item = &Name> {
        let of_hooks = self.hooks().filter_map(|hook| match &hook.work {
            Work::Ticket(ticket) => Some(ticket),
            Work::Command(_) | Work::Unit(_) => None,
        });
        let of_levels = self.plan.levels.iter().filter_map(|level| match &level.driver {
            AnyDriver::Pacemaker(pacemaker) => Some(&pacemaker.ticket),
            _ => None,
        });
        of_hooks.chain(of_levels)
    }
}
