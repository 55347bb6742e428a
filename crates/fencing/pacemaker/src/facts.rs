//! A cluster's facts for the comparison of a standby with the holder (docs/standby.md).

use std::collections::BTreeMap;

use sitegate_backend::{Fact, Facts};
use sitegate_fence_client::facts::Role;
use sitegate_fence_client::wire::Name;

use crate::disabled::Disabled;
use crate::gates::{GatedState, Gates, primitive_of};
use crate::health::is_given_up;
use crate::proof::runs;
use crate::simulation::Simulation;
use crate::view::{Resource, View};

/// The name of the fact about the constraints. No resource can have it as its id.
const CONSTRAINTS: &str = "ticket constraints";

/// The resources that the ticket gates, and at a standby those that run. One that has lost its constraint while it runs at the
/// holder still counts.
pub(crate) fn constraints(view: &View, ticket: &Name) -> (String, Fact) {
    let (mut gates, mut recorded) = (view.cib.gated_by(ticket), view.cib.gates_of(ticket));
    recorded.primitives.retain(|id, _| view.cib.is_granted(ticket) && view.instances(id).any(|it| it.active));
    for (id, state) in recorded.primitives {
        gates.primitives.entry(id).or_insert(state);
    }
    let role = |is_promoted| if is_promoted { Role::Promoted } else { Role::Started };
    let primitives = gates.primitives.into_iter().map(|(id, gate)| (id, role(gate == GatedState::Promoted)));
    let gated = primitives.chain(gates.bundles.into_iter().map(|id| (id, Role::Started))).collect();
    let mut running = BTreeMap::new();
    for resource in view.resources.iter().filter(|it| it.active && !view.cib.is_granted(ticket)) {
        for id in resource.bundle.iter().map(|(id, _)| id.as_str()).chain([primitive_of(&resource.id)]) {
            let known = running.entry(id.to_owned()).or_insert(Role::Started);
            *known = role(resource.is_promoted()).max(*known);
        }
    }
    (CONSTRAINTS.to_owned(), Fact::Cluster { gated, running })
}

/// The holder needs all of `gates`, except those that it keeps stopped on purpose.
pub(crate) fn of_holder(view: &View, gates: &Gates, disabled: &Disabled) -> Facts {
    let is_unwanted = |id: &str| {
        disabled.contains(id)
            || view.busy.is_none()
                && view.instances(id).all(|it| it.managed && !runs(it, gates))
                && !is_given_up(view, gates, id)
    };
    gates.primitives.keys().map(|id| (id.clone(), need(is_unwanted(id).then(String::new), true))).collect()
}

/// Which of `gates` could not start at a standby. Most agents set their promotion scores only while they run. So unless a
/// resource runs now, the simulation cannot rule its promotion out, nor the start of anything that may need one.
pub(crate) fn of_standby(view: &View, simulation: &Simulation, gates: &Gates) -> Facts {
    let is_promotable = |id: &str| simulation.any(id, |it| it.promotable);
    let awaits_promotion =
        gates.primitives.keys().any(|id| is_promotable(id) && !simulation.any(id, Resource::is_promoted));
    let of_primitive = |(id, gate): (&String, &GatedState)| {
        let is_certain =
            !awaits_promotion || is_promotable(id) || simulation.any(id, |it| it.disabled || !it.managed);
        let lack = simulation.why_not(id, *gate).filter(|_| is_certain);
        let mut histories = view.cib.nodes.iter().flat_map(|node| node.history_of(id));
        let has_run = view.instances(id).any(|it| it.active) && histories.all(|it| it.pending.is_none());
        (id.clone(), need(lack, has_run || !simulation.any(id, |it| it.active)))
    };
    gates.primitives.iter().map(of_primitive).collect()
}

/// A dependent counts only if both sites have it, and does not make a standby unready.
pub(crate) fn soften_dependents(facts: &mut Facts, gates: &Gates) {
    for (_, fact) in facts.iter_mut().filter(|(id, _)| gates.of(id).is_none()) {
        if let Fact::Need { lack, .. } = fact {
            *fact = Fact::Used { lack: lack.take(), mount: String::new() };
        }
    }
}

const fn need(lack: Option<String>, is_vital: bool) -> Fact {
    Fact::Need { lack, mount: String::new(), is_vital }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{running, simulation, stopped, ticket};

    /// The resources that lack something, the vital ones with a `!`.
    fn lacking(facts: &Facts) -> String {
        let lacks = facts.iter().filter_map(|(id, fact)| match fact {
            Fact::Need { lack: Some(_), is_vital, .. } => {
                Some(format!("{id}{}", if *is_vital { "!" } else { "" }))
            }
            _ => None,
        });
        Vec::from_iter(lacks).join(" ")
    }

    #[test]
    fn standby_is_unready_only_for_reasons_that_no_promotion_explains() {
        let mut simulation = simulation();
        let (mut view, _) = running();
        view.resources[0].id = "r_db".to_owned();
        assert_eq!(lacking(&of_standby(&view, &simulation, &Gates::parse("r_db:promoted"))), "r_db!");
        let view = stopped().0;
        let of =
            |simulation: &Simulation, gates| lacking(&of_standby(&view, simulation, &Gates::parse(gates)));
        assert_eq!(of(&simulation, "r_a r_b r_c"), "r_b!");
        assert_eq!(of(&simulation, "r_b r_db:promoted"), "r_db");
        simulation.instances.get_mut("r_b").unwrap()[0].disabled = true;
        assert_eq!(of(&simulation, "r_b r_db"), "r_b!");
    }

    #[test]
    fn holder_excuses_only_what_it_keeps_stopped_on_purpose() {
        let (mut view, gates) = stopped();
        assert_eq!(lacking(&of_holder(&view, &gates, &Disabled::default())), "db!");
        view.cib.nodes[0].online = true;
        view.cib.nodes[0].failures.insert("db".to_owned());
        assert_eq!(lacking(&of_holder(&view, &gates, &Disabled::default())), "");
    }

    #[test]
    fn running_resources_are_listed_only_without_the_ticket() {
        let (mut view, _) = running();
        let db = || BTreeMap::from([("db".to_owned(), Role::Started)]);
        assert_eq!(constraints(&view, &ticket()).1, Fact::Cluster { gated: db(), running: BTreeMap::new() });
        view.cib.tickets.clear();
        view.cib.gated.clear();
        assert_eq!(constraints(&view, &ticket()).1, Fact::Cluster { gated: BTreeMap::new(), running: db() });
    }

    #[test]
    fn resource_that_runs_without_its_constraint_still_needs_the_ticket() {
        let (mut view, gates) = running();
        view.cib.gated.clear();
        view.cib.tickets.get_mut("T").unwrap().gates = gates;
        let gated = BTreeMap::from([("db".to_owned(), Role::Started)]);
        assert_eq!(constraints(&view, &ticket()).1, Fact::Cluster { gated, running: BTreeMap::new() });
    }
}
