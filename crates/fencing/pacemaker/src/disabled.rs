//! The resources of a service that an administrator keeps stopped (docs/pacemaker.md, "Maintenance"). No I/O.

use std::collections::BTreeSet;

use sitegate_fence_client::wire::Name;

use crate::gates::{Gates, primitive_of};
use crate::proof::runs;
use crate::simulation::Simulation;
use crate::view::{Resource, View};

/// The primitives that would be stopped, or unpromoted, even if nothing had failed.
#[derive(Debug, Default)]
pub(crate) struct Disabled(BTreeSet<String>);

impl Disabled {
    /// `intent` is what the cluster [would run](crate::service::intent), if that is known.
    pub(crate) fn find(view: &View, ticket: &Name, service: &Gates, intent: Option<&Simulation>) -> Self {
        let is_withheld = is_on_standby(view, ticket);
        let is_disabled = |id: &&str| {
            let would_stop = |all: &Vec<Resource>| !all.iter().any(|it| runs(it, service));
            let is_stopping = view.busy.is_some() || !view.instances(id).any(|it| runs(it, service));
            is_withheld
                || view.instances(id).all(|it| it.disabled)
                || is_stopping && intent.and_then(|it| it.instances.get(*id)).is_some_and(would_stop)
        };
        Self(primitives(view, service).filter(is_disabled).map(str::to_owned).collect())
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.0.contains(primitive_of(id))
    }

    /// Whether all of `gates` are disabled.
    pub(crate) fn covers(&self, view: &View, gates: &Gates) -> bool {
        !self.0.is_empty() && primitives(view, gates).all(|id| self.contains(id))
    }

    /// Why clients may not be served, as a clause. A resource that is none of the service's `members`, such as one that
    /// is meant for the other site, counts only if nothing gated is left.
    pub(crate) fn why(&self, view: &View, ticket: &Name, members: &Gates) -> Option<String> {
        let is_all = self.covers(view, &view.cib.gates_of(ticket));
        let counted = || self.0.iter().filter(|id| is_all || members.of(id).is_some());
        let first = counted().next()?;
        Some(match counted().find(|id| view.instances(id).all(|it| it.disabled)) {
            Some(id) => format!("{id} is disabled in Pacemaker"),
            None if is_on_standby(view, ticket) => format!("ticket {ticket} is on standby in Pacemaker"),
            None => format!("a ban, a standby or another setting in Pacemaker stops {first}"),
        })
    }
}

fn is_on_standby(view: &View, ticket: &Name) -> bool {
    view.cib.tickets.get(ticket.as_str()).is_some_and(|it| it.granted && it.standby)
}

fn primitives<'v>(view: &'v View, gates: &Gates) -> impl Iterator<Item = &'v str> {
    view.resources.iter().map(|it| primitive_of(&it.id)).filter(|id| gates.of(id).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{running, simulation, stopped, ticket};

    fn why(view: &View, members: &str, intent: Option<&Simulation>) -> String {
        let found = Disabled::find(view, &ticket(), &Gates::parse("db r_a r_b"), intent);
        found.why(view, &ticket(), &Gates::parse(members)).unwrap_or_default()
    }

    #[test]
    fn only_what_would_stop_without_a_fault_is_disabled() {
        let (mut view, _) = running();
        let intent = simulation();
        view.resources.push(Resource { id: "r_a".to_owned(), ..stopped().0.resources.remove(0) });
        assert_eq!(why(&view, "db r_a r_b", Some(&intent)), "");
        view.resources[1].id = "r_b".to_owned();
        assert!(why(&view, "db r_b", Some(&intent)).ends_with("setting in Pacemaker stops r_b"));
        assert_eq!(why(&view, "db r_b", None), "");
        assert_eq!(why(&view, "db", Some(&intent)), "", "r_b is no member");
    }

    #[test]
    fn disabled_resource_and_ticket_on_standby_need_no_simulation() {
        let (mut view, _) = running();
        view.cib.tickets.get_mut("T").unwrap().standby = true;
        assert_eq!(why(&view, "", None), "ticket T is on standby in Pacemaker");
        view.cib.tickets.get_mut("T").unwrap().standby = false;
        view.resources[0].disabled = true;
        assert_eq!(why(&view, "", None), "db is disabled in Pacemaker");
    }
}
