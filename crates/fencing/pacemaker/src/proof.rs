//! Decides from Pacemaker's state whether all resources of a ticket have stopped.
//!
//! `crm_mon` alone is not enough. It shows running resources as stopped on a node that is cut off while
//! stonith is disabled, and also unmanaged ones on a node that has left cleanly.

use sitegate_fence_client::wire::{Name, Token};
use sitegate_mutant::planted;

use crate::cib::Cib;
use crate::error::Unproven;
use crate::gates::{GatedState, Gates, primitive_of};
use crate::history::{History, NodeState};
use crate::view::{Resource, View};

/// The nodes on which nothing may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// All nodes of the cluster.
    Cluster,
    /// Only this node.
    Here,
}

/// Succeeds if all that `ticket` gates is known, and none of it runs in `scope`.
pub(crate) fn is_proven(view: &View, ticket: &Name, gates: &Gates, scope: Scope) -> Result<(), Unproven> {
    let state = view.cib.tickets.get(ticket.as_str());
    let is_settled =
        state.is_some_and(|state| state.is_withheld() && state.settled == Some(state.last_granted));
    is_proven_if(is_settled, view, ticket, gates, scope)
}

/// Like [`is_proven`], whatever the CIB records about the grant being [settled](crate::settle).
pub(crate) fn is_proven_if(
    is_settled: bool,
    view: &View,
    ticket: &Name,
    gates: &Gates,
    scope: Scope,
) -> Result<(), Unproven> {
    view.cib.understands(ticket)?;
    let is_ready = view.cib.nodes.iter().any(|node| node.name == view.here && node.ready);
    // The rest of the cluster may keep the ticket, and must not start anything here when this node is back.
    let is_barred = scope == Scope::Here && !is_ready && waits_for_ready_nodes(view, gates);
    if !view.cib.has_quorum && !is_barred {
        return Err(Unproven::NoQuorum);
    }
    match &view.busy {
        Some(_) if is_settled && has_recorded_stops(view, gates, scope) => {}
        Some(busy) if !planted!(ProvenWhileBusy) => return Err(Unproven::Busy(busy.clone())),
        _ => {}
    }
    nothing_runs(view, gates, scope)
}

/// Whether constraints keep all of `gates` off nodes without `sitegate-ready`.
pub(crate) fn waits_for_ready_nodes(view: &View, gates: &Gates) -> bool {
    let waiting = &view.cib.waiting;
    gates.bundles.is_subset(&waiting.bundles)
        && gates.primitives.iter().all(|(id, gate)| waiting.of(id) >= Some(*gate))
}

/// Whether each online node has recorded that it has none of `gates`. After a cleanup, a running resource is shown as
/// stopped until the busy cluster has probed it.
fn has_recorded_stops(view: &View, gates: &Gates, scope: Scope) -> bool {
    let is_online = |name: &str| view.members.iter().any(|member| member.name == name && member.online);
    let mut nodes = (view.cib.nodes.iter()).filter(|node| {
        (scope == Scope::Cluster || node.remote || node.name == view.here) && is_online(&node.name)
    });
    let is_clear = |history: &History, gate| {
        history.stopped || gate == GatedState::Promoted && history.state == Some(GatedState::Running)
    };
    let has_none = |node: &NodeState| {
        (gates.primitives.iter())
            .all(|(id, gate)| node.history_of(id).map(|it| is_clear(it, *gate)).min() == Some(true))
    };
    gates.bundles.is_empty() && nodes.all(has_none)
}

/// An empty set proves nothing: a constraint may be missing or misspelt, and its resource runs without the
/// ticket.
pub(crate) fn gates_something(
    cib: &Cib,
    ticket: &Name,
    gates: &Gates,
    allow_empty: bool,
) -> Result<(), Unproven> {
    if gates.is_empty() && !allow_empty && !cib.is_shielded(ticket) {
        return Err(Unproven::GatesNothing(ticket.clone()));
    }
    Ok(())
}

/// Succeeds if no resource of `gates` runs in `scope`, or is about to.
///
/// # Errors
/// Names the resources that still run, or why that is unknown.
fn nothing_runs(view: &View, gates: &Gates, scope: Scope) -> Result<(), Unproven> {
    let here = &view.here;
    if !view.cib.nodes.iter().any(|state| state.name == *here) {
        return Err(Unproven::NotInCib(here.clone()));
    }
    let in_scope = |node: &str| scope == Scope::Cluster || node == here;
    for state in view.cib.nodes.iter().filter(|state| state.remote || in_scope(&state.name)) {
        let down = is_down(view, state)?;
        history(state, gates, down)?;
    }
    let unlisted = |name: &str| !view.cib.nodes.iter().any(|state| state.name == name);
    if let Some(member) = view.members.iter().find(|member| member.unclean && unlisted(&member.name)) {
        return Err(Unproven::UncleanWithoutHistory(member.name.clone()));
    }
    omitted(view, gates, &in_scope)?;
    view.resources.iter().filter(|it| is_in_scope(view, it, scope)).try_for_each(|it| is_stopped(it, gates))
}

/// Whether a resource may be in `scope`. Remote nodes have no fence daemon of their own: each of the others answers for them.
pub(crate) fn is_in_scope(view: &View, resource: &Resource, scope: Scope) -> bool {
    let is_remote = |node: &String| view.cib.nodes.iter().any(|state| state.remote && state.name == *node);
    scope == Scope::Cluster
        || resource.on.is_empty()
        || resource.on.iter().any(|node| *node == view.here || is_remote(node))
}

/// The status leaves out resources that Pacemaker rejects as invalid, and some deleted ones. Only their
/// history can show that they are stopped.
fn omitted(view: &View, gates: &Gates, in_scope: &dyn Fn(&str) -> bool) -> Result<(), Unproven> {
    let is_shown = |id: &str| view.resources.iter().any(|resource| primitive_of(&resource.id) == id);
    for id in gates.primitives.keys().filter(|id| !is_shown(id)) {
        let nodes = view.cib.nodes.iter().filter(|state| state.remote || in_scope(&state.name));
        let histories = nodes.flat_map(|state| state.history_of(id));
        // Pacemaker erases the history of a deleted resource once that has stopped.
        let stopped =
            histories.map(|history| history.stopped).min().unwrap_or(!view.cib.agents.contains_key(id));
        if !stopped {
            return Err(Unproven::ResourceNotInStatus(id.clone()));
        }
    }
    Ok(())
}

/// Whether a node is certainly down. Fails unless it is either that, or up and connected.
fn is_down(view: &View, state: &NodeState) -> Result<bool, Unproven> {
    let name = &state.name;
    let Some(member) = view.members.iter().find(|member| member.name == *name) else {
        if state.remote {
            return Ok(true);
        }
        return Err(Unproven::NodeNotInStatus(name.clone()));
    };
    match (member.online, member.unclean, member.pending) {
        (true, false, false) => Ok(false),
        (false, false, _) if state.expected_down || state.remote => Ok(true),
        _ if planted!(LostNodeIsDown) => Ok(true),
        _ => Err(Unproven::NodeLost {
            node: name.clone(),
            state: if member.unclean {
                "unclean"
            } else if member.pending {
                "joining"
            } else {
                "offline"
            },
        }),
    }
}

/// Checks a node's history, because the status shows neither pending operations nor the resources of a node
/// that has left.
fn history(state: &NodeState, gates: &Gates, down: bool) -> Result<(), Unproven> {
    for history in &state.history {
        if gates.of(&history.resource).is_none() {
            continue;
        }
        let id = &history.resource;
        let node = &state.name;
        if let Some(operation) = &history.pending {
            return Err(Unproven::Pending {
                operation: operation.clone(),
                id: id.clone(),
                node: node.clone(),
            });
        }
        if let Some(operation) = &history.failed {
            return Err(Unproven::Failed {
                operation: operation.clone(),
                id: id.clone(),
                node: node.clone(),
            });
        }
        if down && !history.stopped {
            return Err(Unproven::LeftRunning { id: id.clone(), node: node.clone() });
        }
    }
    Ok(())
}

fn is_stopped(resource: &Resource, gates: &Gates) -> Result<(), Unproven> {
    let Some(gate) = gates.of(&resource.id) else { return Ok(()) };
    let stopped = !resource.active && resource.on.is_empty() && resource.role == "Stopped";
    // After a failed demotion, the resource is shown as unpromoted too.
    let demoted = gate == GatedState::Promoted
        && matches!(resource.role.as_str(), "Unpromoted" | "Slave")
        && !resource.failed
        && !resource.blocked;
    if stopped || demoted { Ok(()) } else { Err(Unproven::Runs(shown(resource))) }
}

/// Whether a resource that is shown as stopped may have been started by hand, because Pacemaker does not
/// monitor it.
pub(crate) fn is_unwatched(view: &View, gates: &Gates) -> bool {
    view.cib.skips_probes
        || !view.cib.has_quorum
        || view.members.iter().any(|member| member.maintenance && member.name == view.here)
        || view.resources.iter().any(|resource| !resource.managed && gates.of(&resource.id).is_some())
}

/// Whether a resource is in a state that needs its ticket.
pub(crate) fn runs(resource: &Resource, gates: &Gates) -> bool {
    gates.of(&resource.id).is_some_and(|gate| match gate {
        GatedState::Running => resource.active,
        // An unknown role may be a promoted one.
        GatedState::Promoted => {
            resource.active
                && !matches!(
                    resource.role.as_str(),
                    "Unpromoted" | "Slave" | "Started" | "Starting" | "Stopping"
                )
        }
    })
}

/// Describes where a resource runs, and why Pacemaker does not stop it.
pub(crate) fn shown(resource: &Resource) -> String {
    let Resource { id, role, failed, blocked, managed, on, .. } = resource;
    let notes = [(*failed, ", failed"), (*blocked, ", blocked"), (!managed, ", unmanaged")];
    let notes: String = notes.into_iter().filter(|(is, _)| *is).map(|(_, note)| note).collect();
    format!(
        "{id} is {role} on {}{notes}",
        if on.is_empty() { "no known node".to_owned() } else { on.join(", ") }
    )
}

/// The proof of a fence, and the resources that it covers.
#[derive(Debug)]
pub(crate) struct Proven {
    pub(crate) gates: Gates,
    /// The loss policies of the constraints that now name the ticket.
    pub(crate) policies: Vec<String>,
}

impl Proven {
    /// The proof as a sentence for a receipt.
    pub(crate) fn sentence(&self, ticket: &Name, token: Token, scope: Scope) -> String {
        let gates = listed(&self.gates);
        let place = match scope {
            Scope::Cluster => "on all nodes",
            Scope::Here => "on this node",
        };
        format!(
            "ticket {ticket} is revoked up to token {token}; Pacemaker has stopped its resources ({gates}) {place}"
        )
    }
}

/// The loss policies of the constraints that now name a ticket.
pub(crate) fn policies(view: &View, ticket: &Name) -> Vec<String> {
    view.cib.constraints_of(ticket).iter().map(|constraint| constraint.loss_policy.clone()).collect()
}

pub(crate) fn listed(gates: &Gates) -> String {
    if gates.is_empty() { "nothing".to_owned() } else { gates.to_string().replace(' ', ", ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{stopped, ticket};

    fn why(change: impl FnOnce(&mut View), scope: Scope) -> String {
        let (mut view, gates) = stopped();
        nothing_runs(&view, &gates, scope).unwrap();
        change(&mut view);
        is_proven(&view, &ticket(), &gates, scope).err().map(|why| why.to_string()).unwrap_or_default()
    }

    fn cluster(change: impl FnOnce(&mut View)) -> String {
        why(change, Scope::Cluster)
    }

    #[test]
    fn nothing_is_stopped_that_may_run() {
        assert!(cluster(|view| view.cib.has_quorum = false).contains("quorum"));
        assert!(cluster(|view| view.busy = Some("busy".to_owned())).contains("busy"));
        assert!(cluster(|view| view.members.truncate(1)).contains("not in the cluster's status"));
        assert!(cluster(|view| view.members[1].unclean = true).contains("unclean"));
        assert!(cluster(|view| view.members[1].pending = true).contains("joining"));
        assert!(cluster(|view| view.members[1].online = false).contains("offline"));
        let pending = cluster(|view| view.cib.nodes[0].history[0].pending = Some("start".to_owned()));
        assert_eq!(pending, "start of db is under way on paris1");
        let failed = cluster(|view| view.cib.nodes[1].history[0].failed = Some("demote".to_owned()));
        assert!(failed.starts_with("demote of db has failed on paris2"), "{failed}");
        let runs = cluster(|view| {
            view.resources[0].active = true;
            view.resources[0].role = "Started".to_owned();
            view.resources[0].on = vec!["paris2".to_owned()];
            view.resources[0].managed = false;
        });
        assert_eq!(runs, "db is Started on paris2, unmanaged");
    }

    #[test]
    fn a_node_that_has_left_must_have_stopped_first() {
        let leave = |view: &mut View| {
            view.members[1].online = false;
            view.cib.nodes[1].expected_down = true;
        };
        assert_eq!(cluster(leave), "");
        let left = |view: &mut View| {
            leave(view);
            view.cib.nodes[1].history[0].stopped = false;
        };
        assert!(cluster(left).contains("left running on paris2"));
    }

    #[test]
    fn node_without_quorum_has_a_proof_only_if_nothing_can_come_back_to_it() {
        let cut_off = |waiting: &str, is_ready, scope| {
            let change = |view: &mut View| {
                view.cib.has_quorum = false;
                view.cib.waiting = Gates::parse(waiting);
                view.cib.nodes[0].ready = is_ready;
                assert!(is_unwatched(view, &Gates::default()), "the proof needs a probe");
            };
            why(change, scope)
        };
        assert_eq!(cut_off("db", false, Scope::Here), "");
        for (waiting, is_ready, scope) in
            [("db", true, Scope::Here), ("db:promoted", false, Scope::Here), ("db", false, Scope::Cluster)]
        {
            assert!(cut_off(waiting, is_ready, scope).contains("quorum"));
        }
    }

    #[test]
    fn record_of_a_settled_grant_is_void_after_the_next_grant() {
        let busy = |last_granted| {
            cluster(|view| {
                view.busy = Some("busy".to_owned());
                let state = view.cib.tickets.entry("T".to_owned()).or_default();
                (state.settled, state.last_granted) = (Some(50), last_granted);
            })
        };
        assert_eq!((busy(50), busy(51)), (String::new(), "busy".to_owned()));
    }

    #[test]
    fn one_node_answers_for_itself() {
        assert_eq!(why(|view| view.members[1].unclean = true, Scope::Here), "");
        let elsewhere = |view: &mut View| {
            view.resources[0].active = true;
            view.resources[0].on = vec!["paris2".to_owned()];
        };
        assert_eq!(why(elsewhere, Scope::Here), "");
        let there = |here: &str| {
            let here = here.to_owned();
            why(
                |view| {
                    elsewhere(view);
                    view.here = here;
                },
                Scope::Here,
            )
        };
        assert_eq!(there("paris2"), "db is Stopped on paris2");
        assert_eq!(there("paris3"), "this node, paris3, is not in the CIB");
    }

    #[test]
    fn failed_resource_shown_as_unpromoted_is_no_proof() {
        let (mut view, _) = stopped();
        let gates = Gates::parse("db:promoted");
        let db = &mut view.resources[0];
        db.active = true;
        db.role = "Unpromoted".to_owned();
        db.on = vec!["paris1".to_owned()];
        assert_eq!(nothing_runs(&view, &gates, Scope::Cluster), Ok(()));
        view.resources[0].failed = true;
        let why = nothing_runs(&view, &gates, Scope::Cluster).unwrap_err().to_string();
        assert_eq!(why, "db is Unpromoted on paris1, failed");
    }

    #[test]
    fn omitted_or_unknown_state_is_no_proof() {
        assert!(cluster(|view| view.resources[0].role = "Unknown".to_owned()).contains("db is Unknown"));
        assert_eq!(cluster(|view| view.resources.clear()), "");
        let running = cluster(|view| {
            view.resources.clear();
            view.cib.nodes[1].history[0].stopped = false;
        });
        let invalid = cluster(|view| {
            view.resources.clear();
            view.cib.nodes.iter_mut().for_each(|node| node.history.clear());
            view.cib.agents.insert("db".to_owned(), crate::agents::Agent::Script);
        });
        assert!(running.contains("missing from") && invalid.contains("missing from"));
        let unlisted = cluster(|view| {
            view.cib.nodes.truncate(1);
            view.members[1].unclean = true;
        });
        assert!(unlisted.contains("paris2 is unclean"));
    }

    #[test]
    fn an_empty_set_is_proof_only_if_the_level_allows_it() {
        let ticket = Name::new("T").unwrap();
        let empty = Gates::default();
        assert!(
            gates_something(&Cib::default(), &ticket, &empty, false)
                .unwrap_err()
                .to_string()
                .contains("gates nothing")
        );
        assert_eq!(gates_something(&Cib::default(), &ticket, &empty, true), Ok(()));
        assert_eq!(gates_something(&Cib::default(), &ticket, &stopped().1, false), Ok(()));
    }

    #[test]
    fn an_unknown_role_may_be_promoted() {
        let db = Resource { active: true, role: "Leader".to_owned(), ..stopped().0.resources.remove(0) };
        assert!(runs(&db, &Gates::parse("db:promoted")));
    }

    #[test]
    fn a_node_that_pacemaker_does_not_check_is_probed() {
        let (mut view, gates) = stopped();
        assert!(!is_unwatched(&view, &gates));
        view.members[0].maintenance = true;
        assert!(is_unwatched(&view, &gates));
        view.members[0].maintenance = false;
        view.cib.skips_probes = true;
        assert!(is_unwatched(&view, &gates));
    }
}
