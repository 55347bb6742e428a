//! Clusters for tests: documents that Pacemaker 2.1.5 has written, and a view in which everything is stopped.

use crate::cib::{Cib, TicketState};
use crate::gates::{GatedState, Gates};
use crate::history::{History, NodeState};
use crate::index::Index;
use crate::view::{Member, Resource, View};
use crate::xml;

/// Two nodes, and tickets T and U that gate templates, groups, clones and tags.
pub(crate) const CIB: &str = include_str!("fixture/cib.xml");
/// `crm_mon --output-as=xml` at the same time.
pub(crate) const STATUS: &str = include_str!("fixture/status.xml");

/// Applies `read` to the element `configuration` of `text`.
pub(crate) fn configuration<T>(text: &str, read: fn(&Index<'_, '_>) -> T) -> T {
    let document = xml::document(text, 100_000).unwrap();
    read(&Index::new(document.descendants().find(|node| node.has_tag_name("configuration")).unwrap()))
}

/// Two nodes that are up, `db` stopped on both, and ticket T that gates it.
pub(crate) fn stopped() -> (View, Gates) {
    let nodes = ["paris1", "paris2"].map(str::to_owned);
    let history = History { resource: "db".to_owned(), stopped: true, ..History::default() };
    let node = |name: String| NodeState { name, history: vec![history.clone()], ..NodeState::default() };
    let member =
        |name: String| Member { name, online: true, unclean: false, pending: false, maintenance: false };
    let db = Resource {
        id: "db".to_owned(),
        agent: "ocf:heartbeat:pgsql".to_owned(),
        bundle: None,
        role: "Stopped".to_owned(),
        active: false,
        failed: false,
        blocked: false,
        managed: true,
        disabled: false,
        promotable: false,
        on: Vec::new(),
    };
    let gates = Gates::parse("db");
    let mut cib = Cib { has_quorum: true, nodes: nodes.clone().map(node).into(), ..Cib::default() };
    cib.gated.entry("T".to_owned()).or_default().gates = gates.clone();
    let here = nodes[0].clone();
    (View { here, cib, busy: None, members: nodes.map(member).into(), resources: vec![db] }, gates)
}

/// The same cluster while T is granted under token 7, and `db` runs on paris2.
pub(crate) fn running() -> (View, Gates) {
    let (mut view, gates) = stopped();
    view.cib
        .tickets
        .insert("T".to_owned(), TicketState { granted: true, token: Some(7), ..TicketState::default() });
    view.cib.agents.insert("db".to_owned(), crate::agents::Agent::Script);
    let history = &mut view.cib.nodes[1].history[0];
    (history.stopped, history.state) = (false, Some(GatedState::Running));
    let db = &mut view.resources[0];
    (db.active, db.role, db.on) = (true, "Started".to_owned(), vec!["paris2".to_owned()]);
    (view, gates)
}

pub(crate) fn ticket() -> sitegate_fence_client::wire::Name {
    sitegate_fence_client::wire::Name::new("T").unwrap()
}

/// A simulation of [`CIB`] in which `r_b` of the group does not start, and `r_db` is not promoted.
pub(crate) fn simulation() -> crate::simulation::Simulation {
    let text = "<pacemaker-result><cluster_status><resources/></cluster_status><revised_cluster_status><resources>
        <group id='g'><resource id='r_a' role='Started' active='true'/><resource id='r_b' role='Stopped' active='false'/></group>
        <clone id='cl'><resource id='r_c:0' role='Started' active='true'/><resource id='r_c:1' role='Stopped' active='false'/></clone>
        <clone id='ms_db' multi_state='true'><resource id='r_db' role='Unpromoted' active='true'/></clone>
        </resources></revised_cluster_status></pacemaker-result>";
    let parsed = crate::simulation::Simulation::parse(
        &text.replace(" active=", " failed='false' managed='true' active="),
    );
    crate::simulation::Simulation { cib: Cib::parse(CIB).unwrap(), ..parsed.unwrap() }
}
