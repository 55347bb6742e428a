//! Clusters for tests: documents that Pacemaker 2.1.5 has written, and a view in which everything is stopped.

use crate::cib::{Cib, History, NodeState};
use crate::gates::Gates;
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
    let history =
        History { resource: "db".to_owned(), pending: None, stopped: true, failed: None, start_failed: 0 };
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
        on: Vec::new(),
    };
    let gates = Gates::parse("db");
    let mut cib = Cib { has_quorum: true, nodes: nodes.clone().map(node).into(), ..Cib::default() };
    cib.gated.entry("T".to_owned()).or_default().gates = gates.clone();
    let here = nodes[0].clone();
    (View { here, cib, busy: None, members: nodes.map(member).into(), resources: vec![db] }, gates)
}
