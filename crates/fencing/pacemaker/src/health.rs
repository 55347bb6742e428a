//! Whether the cluster still runs the resources of a granted ticket. Pacemaker recovers its own resources, so
//! only a state that it has settled on counts as down.

use sitegate_backend::Health;
use sitegate_fence_client::wire::{Name, Token};

use crate::gates::Gates;
use crate::history::NodeState;
use crate::maintenance::why_unmanaged;
use crate::proof::{runs, shown};
use crate::started::{Started, started};
use crate::view::View;

pub(crate) fn health(view: &View, ticket: &Name, token: Token, service: &Gates) -> Health {
    let gates = view.cib.gates_of(ticket);
    if why_unmanaged(view, service).is_some() {
        return Health::Up;
    }
    let any_runs = view.resources.iter().any(|resource| runs(resource, &gates));
    let stuck = view.resources.iter().find(|it| it.failed && it.blocked && service.of(&it.id).is_some());
    match (started(view, ticket, token, Some(service)), stuck) {
        (Started::Failed(why), _) => Health::Down(why),
        (_, Some(resource)) => Health::Down(shown(resource)),
        _ if let Some(id) = service.primitives.keys().find(|id| is_given_up(view, service, id)) => {
            Health::Down(format!(
                "{id} has failed, and runs nowhere: see crm_mon -1rf, then retry with crm_resource -C -r {id}"
            ))
        }
        (Started::Up(_), _) => Health::Up,
        _ if any_runs || gates.is_empty() => Health::Up,
        (Started::Coming(why), _) if view.busy.is_some() => Health::Changing(why),
        (Started::Coming(why) | Started::Nothing(why), _) => Health::Down(why),
    }
}

/// Whether Pacemaker leaves a primitive stopped because of its failures. It may also be stopped because it needs a
/// disabled one, whatever its old failures.
pub(crate) fn is_given_up(view: &View, gates: &Gates, id: &str) -> bool {
    if view.busy.is_some()
        || view.instances(id).all(|it| it.disabled)
        || view.instances(id).any(|it| runs(it, gates))
    {
        return false;
    }
    let has_failed = |node: &NodeState| node.failures.contains(id);
    let is_any_disabled = view.resources.iter().any(|it| it.disabled && gates.of(&it.id).is_some());
    let online = || view.cib.nodes.iter().filter(|node| node.online);
    online().any(has_failed) && (!is_any_disabled || online().all(has_failed))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::cib::TicketState;
    use crate::fixture::{running, stopped, ticket};
    use crate::view::Resource;

    #[test]
    fn stopped_resource_is_no_failure_in_maintenance() {
        let (mut view, _) = running();
        view.resources = vec![Resource { managed: false, failed: true, ..stopped().0.resources.remove(0) }];
        assert_eq!(health(&view, &ticket(), Token(7), &Gates::parse("db")), Health::Up);
    }

    #[test]
    fn dependent_that_has_failed_for_good_is_down() {
        let (mut view, _) = running();
        view.resources.push(Resource { id: "web".to_owned(), ..stopped().0.resources.remove(0) });
        let is_down = |view: &View| {
            matches!(health(view, &ticket(), Token(7), &Gates::parse("db web")), Health::Down(_))
        };
        assert!(!is_down(&view));
        for node in &mut view.cib.nodes {
            node.online = true;
            node.failures.insert("web".to_owned());
        }
        assert!(is_down(&view));
        view.resources[1].disabled = true;
        assert!(!is_down(&view));
    }

    #[test]
    fn resource_is_down_only_if_pacemaker_does_not_recover_it() {
        let (mut view, _) = stopped();
        let of = |view: &View| health(view, &ticket(), Token(7), &Gates::parse("db"));
        view.cib
            .tickets
            .insert("T".to_owned(), TicketState { granted: true, token: Some(7), ..TicketState::default() });
        assert_matches!(of(&view), Health::Down(why) if why.contains("runs none"));
        view.busy = Some("S_TRANSITION_ENGINE".to_owned());
        assert_matches!(of(&view), Health::Changing(_));
        view.resources[0].active = true;
        assert_eq!(of(&view), Health::Up);
        view.resources[0].failed = true;
        view.resources[0].blocked = true;
        assert_matches!(of(&view), Health::Down(why) if why.contains("blocked"));
    }
}
