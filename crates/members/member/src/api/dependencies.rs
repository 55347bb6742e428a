//! A ticket's dependencies and the tickets that it waits for, for explanations and dry runs.

use sitegate_api::ServiceState;
use sitegate_assess::{Outlook, Snapshot, Ticket};
use sitegate_host::few::few;
use sitegate_protocol::{Dependencies, LocalState, TicketName};

use super::state::{Api, Observed};
use crate::state::settings::Names;

/// The most followers that an explanation names as still running.
const FOLLOWERS_SHOWN_MAX: usize = 3;

/// This member's knowledge of related tickets.
pub(super) struct Relations<'r> {
    snapshot: &'r Snapshot,
    names: &'r Names,
    outlook: &'r Outlook,
}

/// Another ticket that a ticket waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Wait {
    pub(super) ticket: TicketName,
    /// A sentence that names both tickets.
    pub(super) text: String,
}

impl<'r> Relations<'r> {
    pub(super) fn of(api: &'r Api, observed: &'r Observed, outlook: &'r Outlook) -> Self {
        Self { snapshot: &observed.snapshot, names: &api.shared.names, outlook }
    }

    /// The configured dependencies of `name`, a sentence each.
    pub(super) fn rules(&self, name: &TicketName) -> Vec<String> {
        let needs = self.dependencies().needs(name);
        let followers = self.dependencies().followers(name);
        let with = needs.with.iter().map(|leader| {
            format!("{name} is held only at the site that holds {leader}. It starts after {leader}, and stops first.")
        });
        let after = needs.after.iter().map(|needed| format!("{name} starts only once {needed} has started."));
        let led = (!followers.is_empty())
            .then(|| format!("Held with {name}, and stopped before it: {}.", few(followers.iter())));
        with.chain(after).chain(led).collect()
    }

    /// The tickets that keep `name` from starting, or from stopping.
    pub(super) fn waits(&self, name: &TicketName) -> Vec<Wait> {
        let Some(ticket) = self.snapshot.tickets.get(name) else { return Vec::new() };
        if self.is_ending(name, ticket) {
            return self.running_followers(name, ticket);
        }
        // The state of a service at an unreachable site is unknown, and its takeover would wait.
        let runs = self.service(name, ticket).is_some_and(|state| state != ServiceState::Starting);
        if runs || !ticket.is_granted() { Vec::new() } else { self.unstarted(name) }
    }

    /// The tickets that have to start before `name` can.
    pub(super) fn unstarted(&self, name: &TicketName) -> Vec<Wait> {
        let needs = self.dependencies().needs(name);
        let after = needs.after.iter().filter(|needed| needs.with.as_ref() != Some(needed));
        let wait = |needed: &TicketName| {
            let text = format!("{name} waits for {needed}, which {}.", self.why_not_started(needed)?);
            Some(Wait { ticket: needed.clone(), text })
        };
        needs.with.iter().chain(after).filter_map(wait).collect()
    }

    fn why_not_started(&self, name: &TicketName) -> Option<String> {
        let ticket = self.snapshot.tickets.get(name)?;
        let Some(holder) = self.snapshot.holder(ticket) else {
            return Some(match (ticket.is_granted(), ticket.is_paused()) {
                (false, _) => "is not granted".into(),
                (true, true) => "is paused".into(),
                (true, false) => "no site holds".into(),
            });
        };
        let site = self.names.name(holder);
        match self.service(name, ticket) {
            _ if self.outlook.is_holder_unreachable(ticket) => {
                Some(format!("is held by {site}, and {site} is unreachable"))
            }
            _ if self.is_ending(name, ticket) => Some(format!("{site} is giving up")),
            Some(ServiceState::Starting) => Some(format!("has not started yet at {site}")),
            _ => None,
        }
    }

    fn running_followers(&self, name: &TicketName, ticket: &Ticket) -> Vec<Wait> {
        let Some(holder) = self.snapshot.holder(ticket) else { return Vec::new() };
        let is_there = |follower: &&TicketName| {
            self.snapshot.tickets.get(*follower).is_some_and(|it| self.snapshot.holder(it) == Some(holder))
        };
        let wait = |follower: &TicketName| Wait {
            ticket: follower.clone(),
            text: format!("{name} waits for {follower} to stop at {}.", self.names.name(holder)),
        };
        self.dependencies()
            .followers(name)
            .iter()
            .filter(is_there)
            .take(FOLLOWERS_SHOWN_MAX)
            .map(wait)
            .collect()
    }

    /// Whether a reachable holder is giving the ticket up.
    fn is_ending(&self, name: &TicketName, ticket: &Ticket) -> bool {
        let is_stopping = ticket.view.local.as_ref().is_some_and(|local| local.state == LocalState::Stopping);
        let is_leaving = ticket.view.claims.is_empty()
            && self.outlook.facts(self.snapshot).reason_to_leave(name).is_some();
        !self.outlook.is_holder_unreachable(ticket) && (is_stopping || is_leaving)
    }

    fn service(&self, name: &TicketName, ticket: &Ticket) -> Option<ServiceState> {
        self.outlook.service(name, ticket)
    }

    fn dependencies(&self) -> &Dependencies {
        &self.outlook.prospects.settings.dependencies
    }
}
