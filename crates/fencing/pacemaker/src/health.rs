//! Whether the cluster still runs the resources of a granted ticket. Pacemaker recovers its own resources, so
//! only a state that it has settled on counts as down.

use sitegate_backend::Health;
use sitegate_fence_client::wire::{Name, Token};

use crate::disabled::Disabled;
use crate::gates::Gates;
use crate::maintenance::why_unmanaged;
use crate::proof::{runs, shown};
use crate::started::{Started, started};
use crate::view::View;

pub(crate) fn health(
    view: &View,
    ticket: &Name,
    token: Token,
    service: &Gates,
    disabled: &Disabled,
) -> Health {
    let gates = view.cib.gates_of(ticket);
    if why_unmanaged(view, service).is_some() || view.cib.is_granted(ticket) && disabled.covers(view, &gates)
    {
        return Health::Up;
    }
    let mut service = service.clone();
    service.primitives.retain(|id, _| !disabled.contains(id));
    let service = &service;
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

/// Whether Pacemaker leaves a primitive stopped that has failed. Failures of a [`Disabled`] one mean nothing.
pub(crate) fn is_given_up(view: &View, gates: &Gates, id: &str) -> bool {
    view.busy.is_none()
        && !view.instances(id).any(|it| runs(it, gates))
        && view.cib.nodes.iter().any(|node| node.online && node.failures.contains(id))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::cib::TicketState;
    use crate::fixture::{running, stopped, ticket};
    use crate::view::Resource;

    fn judge(view: &View, service: &str) -> Health {
        let service = Gates::parse(service);
        health(view, &ticket(), Token(7), &service, &Disabled::find(view, &ticket(), &service, None))
    }

    #[test]
    fn stop_on_purpose_is_no_failure() {
        let (mut view, _) = running();
        view.resources = stopped().0.resources;
        assert_matches!(judge(&view, "db"), Health::Down(_));
        view.resources[0].disabled = true;
        assert_eq!(judge(&view, "db"), Health::Up);
    }

    #[test]
    fn stopped_resource_is_no_failure_in_maintenance() {
        let (mut view, _) = running();
        view.resources = vec![Resource { managed: false, failed: true, ..stopped().0.resources.remove(0) }];
        assert_eq!(judge(&view, "db"), Health::Up);
    }

    #[test]
    fn dependent_that_has_failed_for_good_is_down() {
        let (mut view, _) = running();
        view.resources.push(Resource { id: "web".to_owned(), ..stopped().0.resources.remove(0) });
        let is_down = |view: &View| matches!(judge(view, "db web"), Health::Down(_));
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
        let of = |view: &View| judge(view, "db");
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
