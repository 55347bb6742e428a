//! Whether the cluster has started a ticket's service.

use sitegate_fence_client::wire::{Name, Token};

use crate::gates::Gates;
use crate::proof::{runs, shown};
use crate::view::{Resource, View};

/// The advice for a cluster in which no node has `sitegate-ready`.
pub(crate) const NONE_READY: &str =
    "check that sitegate-deputy is running, and that [pacemaker] has `choose-active = true`";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Started {
    Up(String),
    /// The cluster is idle, and has started nothing.
    Nothing(String),
    Coming(String),
    Failed(String),
}

/// A resource that the cluster does not want to start, such as a disabled clone, is no failure. One that has failed and
/// runs nowhere is. While the `service` is not known, only an idle cluster has finished.
pub(crate) fn started(view: &View, ticket: &Name, token: Token, service: Option<&Gates>) -> Started {
    let state = view.cib.tickets.get(ticket.as_str());
    if !state.is_some_and(|state| state.granted && state.token == Some(token.0)) {
        return Started::Failed(format!(
            "ticket {ticket} is no longer granted in the CIB under token {token}"
        ));
    }
    let gates = view.cib.gates_of(ticket);
    if let Some(busy) = view.busy.as_ref().filter(|_| service.is_none_or(|it| !is_complete(view, it))) {
        return Started::Coming(format!("the cluster has not finished starting: {busy}"));
    }
    let gated = || view.resources.iter().filter(|resource| gates.of(&resource.id).is_some());
    if let Some(id) = failed(view, service.unwrap_or(&gates), state.map_or(0, |state| state.last_granted)) {
        return Started::Failed(format!(
            "{id} failed to start: see crm_mon -1rf, then retry with crm_resource -C -r {id}"
        ));
    }
    let up: Vec<String> = gated().filter(|resource| runs(resource, &gates)).map(shown).collect();
    if up.is_empty()
        && gates.primitives.keys().any(|id| view.cib.waiting.of(id).is_some())
        && !view.cib.has_ready_node()
    {
        return Started::Coming(format!(
            "no online node enforces deadlines, so nothing may start: {NONE_READY}"
        ));
    }
    if up.is_empty() && !gates.is_empty() {
        let disabled = gated().find(|resource| resource.disabled);
        let cause = disabled.map(|resource| format!(": {} is disabled", resource.id)).unwrap_or_default();
        return Started::Nothing(format!("Pacemaker runs none of the resources of ticket {ticket}{cause}"));
    }
    Started::Up(up.join("; "))
}

/// Whether all of `gates` are up, so that a busy cluster is busy with other resources.
fn is_complete(view: &View, gates: &Gates) -> bool {
    let is_up = |id: &String| {
        let is_done = |it: &Resource| runs(it, gates) && !it.failed && (it.is_promoted() || !it.promotable);
        let mut histories = view.cib.nodes.iter().flat_map(|node| node.history_of(id));
        let is_settled =
            view.instances(id).any(is_done) || view.instances(id).all(|it| it.disabled && !it.active);
        is_settled && histories.all(|history| history.pending.is_none())
    };
    !gates.primitives.is_empty() && gates.bundles.is_empty() && gates.primitives.keys().all(is_up)
}

/// A resource whose start has failed since the grant, and that runs nowhere. Pacemaker stops such a resource,
/// so only its history distinguishes it from other stopped ones.
fn failed<'a>(view: &'a View, gates: &Gates, since: u64) -> Option<&'a str> {
    let histories = view.cib.nodes.iter().flat_map(|node| &node.history);
    let failed = histories
        .filter(|history| gates.of(&history.resource).is_some() && history.start_failed >= since.max(1));
    let runs = |id: &str| view.resources.iter().any(|resource| resource.id == id && resource.active);
    failed.map(|history| history.resource.as_str()).find(|id| !runs(id))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::fixture::{running, stopped, ticket};
    use crate::{cib, view};

    fn judge(view: &View) -> Started {
        started(view, &ticket(), Token(7), Some(&view.cib.gates_of(&ticket())))
    }

    #[test]
    fn a_start_waits_for_the_dependents() {
        let (mut view, _) = running();
        view.resources.push(Resource { id: "web".to_owned(), ..stopped().0.resources.remove(0) });
        view.busy = Some("S_TRANSITION_ENGINE".to_owned());
        assert_matches!(judge(&view), Started::Up(_));
        for service in [None, Some(&Gates::parse("db web"))] {
            assert_matches!(started(&view, &ticket(), Token(7), service), Started::Coming(_));
        }
    }

    #[test]
    fn a_start_does_not_wait_for_other_resources() {
        let (mut view, _) = running();
        view.busy = Some("S_TRANSITION_ENGINE".to_owned());
        let is_up = |view: &View| matches!(judge(view), Started::Up(_));
        assert!(is_up(&view));
        view.resources[0].promotable = true;
        assert!(!is_up(&view), "the promotion is still to come");
        view.resources[0].promotable = false;
        view.cib.nodes[1].history[0].pending = Some("start".to_owned());
        assert!(!is_up(&view));
    }

    #[test]
    fn a_start_is_over_when_the_cluster_is_idle() {
        let (mut view, _) = stopped();
        let ticket = Name::new("T").unwrap();
        assert_matches!(judge(&view), Started::Failed(why) if why.contains("no longer granted"));
        let state = cib::TicketState { granted: true, token: Some(7), ..cib::TicketState::default() };
        view.cib.tickets.insert("T".to_owned(), state);
        assert_matches!(judge(&view), Started::Nothing(what) if what.contains("runs none"));
        view.cib.waiting = view.cib.gates_of(&ticket);
        assert_matches!(judge(&view), Started::Coming(why) if why.contains("sitegate-deputy"));
        view.cib.nodes[0].online = true;
        view.cib.nodes[0].ready = true;
        assert_matches!(judge(&view), Started::Nothing(_));
        view.busy = Some("S_TRANSITION_ENGINE".to_owned());
        assert_matches!(judge(&view), Started::Coming(_));
        view.busy = None;
        view.cib.nodes[1].history[0].start_failed = 50;
        assert_matches!(judge(&view), Started::Failed(why) if why.contains("crm_resource -C -r db"));
        view.resources[0] = view::Resource {
            active: true,
            failed: false,
            role: "Started".to_owned(),
            on: vec!["paris1".to_owned()],
            ..view.resources[0].clone()
        };
        assert_eq!(judge(&view), Started::Up("db is Started on paris1".to_owned()));
    }
}
