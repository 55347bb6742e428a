//! Whether the cluster has started the resources that a ticket gates.

use sitegate_fence_client::wire::{Name, Token};

use crate::gates::Gates;
use crate::proof::{runs, shown};
use crate::view::View;

/// The advice for a cluster in which no node has `sitegate-ready`.
pub(crate) const NONE_READY: &str =
    "check that sitegate-deputy is running, and that [pacemaker] has `choose-active = true`";

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Started {
    Up(String),
    Coming(String),
    Failed(String),
}

/// Judges a cluster that is idle. A resource that it does not want to start, such as a disabled clone, is no
/// failure. One that has failed and runs nowhere is.
pub(crate) fn started(view: &View, ticket: &Name, token: Token) -> Started {
    let state = view.cib.tickets.get(ticket.as_str());
    if !state.is_some_and(|state| state.granted && state.token == Some(token.0)) {
        return Started::Failed(format!(
            "ticket {ticket} is no longer granted in the CIB under token {token}"
        ));
    }
    if let Some(busy) = &view.busy {
        return Started::Coming(format!("the cluster has not finished starting: {busy}"));
    }
    let gates = view.gates_of(ticket);
    let gated = || view.resources.iter().filter(|resource| gates.of(&resource.id).is_some());
    if let Some(id) = failed(view, &gates, state.map_or(0, |state| state.last_granted)) {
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
    Started::Up(if up.is_empty() {
        format!("ticket {ticket} is granted, but none of its resources is running")
    } else {
        up.join("; ")
    })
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
    use super::*;
    use crate::fixture::stopped;
    use crate::{cib, view};

    #[test]
    fn a_start_is_over_when_the_cluster_is_idle() {
        let (mut view, _) = stopped();
        let ticket = Name::new("T").unwrap();
        assert!(
            matches!(started(&view, &ticket, Token(7)), Started::Failed(why) if why.contains("no longer granted"))
        );
        let state = cib::TicketState { granted: true, token: Some(7), ..cib::TicketState::default() };
        view.cib.tickets.insert("T".to_owned(), state);
        assert!(
            matches!(started(&view, &ticket, Token(7)), Started::Up(what) if what.contains("none of its resources"))
        );
        view.cib.waiting = view.gates_of(&ticket);
        assert!(
            matches!(started(&view, &ticket, Token(7)), Started::Coming(why) if why.contains("sitegate-deputy"))
        );
        view.cib.nodes[0].online = true;
        view.cib.nodes[0].ready = true;
        assert!(matches!(started(&view, &ticket, Token(7)), Started::Up(_)));
        view.busy = Some("S_TRANSITION_ENGINE".to_owned());
        assert!(matches!(started(&view, &ticket, Token(7)), Started::Coming(_)));
        view.busy = None;
        view.cib.nodes[1].history[0].start_failed = 50;
        assert!(
            matches!(started(&view, &ticket, Token(7)), Started::Failed(why) if why.contains("crm_resource -C -r db"))
        );
        view.resources[0] = view::Resource {
            active: true,
            failed: false,
            role: "Started".to_owned(),
            on: vec!["paris1".to_owned()],
            ..view.resources[0].clone()
        };
        assert_eq!(started(&view, &ticket, Token(7)), Started::Up("db is Started on paris1".to_owned()));
    }
}
