//! The cluster information base (CIB), as far as tickets depend on it.

use std::collections::BTreeMap;

use roxmltree::{Document, Node};

use crate::agents::{Agent, agents};
use crate::constraints::{Gated, READY, gated, waiting};
use crate::error::ToolError;
use crate::gates::Gates;
use crate::index::{Index, children, is_true};
use crate::xml;

/// The most elements, attributes and texts: some ten thousand resources on a hundred nodes.
const NODES_MAX: u32 = 20_000_000;

/// The property that enables node fencing: its name since Pacemaker 3.0.2, and the older name that still
/// works.
const FENCING: [&str; 2] = ["fencing-enabled", "stonith-enabled"];

#[derive(Clone, Debug, Default)]
pub(crate) struct Cib {
    /// The version of the configuration.
    pub(crate) epoch: Epoch,
    pub(crate) has_quorum: bool,
    /// The name of the node that decides (the designated controller), if there is one.
    pub(crate) dc: Option<String>,
    /// The cluster property that turns node fencing off, if one does.
    pub(crate) fencing_disabled_by: Option<&'static str>,
    pub(crate) tickets: Tickets,
    /// The mark of sitegate's last write.
    pub(crate) mark: Option<String>,
    pub(crate) gated: BTreeMap<String, Gated>,
    /// The resources that start only on nodes that keep the deadlines.
    pub(crate) waiting: Gates,
    pub(crate) nodes: Vec<NodeState>,
    /// All configured primitives.
    pub(crate) agents: BTreeMap<String, Agent>,
    /// `enable-startup-probes` is off: Pacemaker shows a resource without history as stopped, and never
    /// checks.
    pub(crate) skips_probes: bool,
    /// Whether a resource of `ocf:sitegate:site` runs `sitegated`.
    pub(crate) has_site_agent: bool,
}

/// `admin_epoch` and `epoch`. When two halves of a cluster rejoin, the higher one wins.
pub(crate) type Epoch = (u64, u64);

/// The epoch with `num_updates`, which a change of status raises.
pub(crate) type Version = (Epoch, u64);

/// The tickets, by name.
pub(crate) type Tickets = BTreeMap<String, TicketState>;

/// A `ticket_state`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TicketState {
    pub(crate) granted: bool,
    pub(crate) standby: bool,
    /// The token that it was last granted under by sitegate.
    pub(crate) token: Option<u64>,
    /// The newest token up to which the ticket was revoked.
    pub(crate) revoked: Option<u64>,
    pub(crate) expires: u64,
    /// When the ticket was last granted, in Unix seconds.
    pub(crate) last_granted: u64,
    /// The node that has granted or renewed it last.
    pub(crate) node: Option<String>,
    /// The resources that the ticket gated when it was granted.
    pub(crate) gates: Gates,
    /// Under which token each node keeps its deadline.
    pub(crate) armed: BTreeMap<String, u64>,
    /// The site's attributes, as sitegate has written them.
    pub(crate) attributes: BTreeMap<String, String>,
}

impl TicketState {
    /// Whether no trace of any lease is left.
    pub(crate) const fn is_blank(&self) -> bool {
        !self.granted && !self.standby && self.token.is_none() && self.revoked.is_none()
    }
}

/// A node of the cluster, and the history of its resources.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeState {
    pub(crate) name: String,
    /// Whether the node's controller takes part in the cluster.
    pub(crate) online: bool,
    /// Whether the node runs no cluster software of its own, so that only its history shows which resources
    /// it left running.
    pub(crate) remote: bool,
    /// Whether Pacemaker knows that the node is down: it left cleanly, or its fencing was confirmed.
    pub(crate) expected_down: bool,
    /// Whether the node keeps the deadlines, according to its deputy.
    pub(crate) ready: bool,
    pub(crate) history: Vec<History>,
}

/// The last operations on a resource on one node.
#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) resource: String,
    /// A pending operation that starts or stops the resource.
    pub(crate) pending: Option<String>,
    /// Whether the last operation has left the resource stopped.
    pub(crate) stopped: bool,
    /// The last operation, if it has failed. The resource's state is then unknown, whatever the status shows.
    pub(crate) failed: Option<String>,
    /// When a start failed last, in Unix seconds.
    pub(crate) start_failed: u64,
}

/// How long after `expires` an unrenewed lease counts as over. The CIB is updated every ten seconds at most,
/// and clocks differ.
const OVERDUE_S: u64 = 30;

impl Cib {
    /// Whether any node keeps the deadlines, so that Pacemaker may start the resources that wait for one.
    pub(crate) fn has_ready_node(&self) -> bool {
        self.nodes.iter().any(|node| node.online && node.ready)
    }

    /// Whether the lease of a granted ticket has not been renewed. A grant by hand has no lease.
    pub(crate) fn is_over(&self, state: &TicketState, now: u64) -> bool {
        let seat_lives = state.node.as_ref().is_some_and(|node| self.is_online(node));
        state.token.is_none() || state.expires + if seat_lives { OVERDUE_S } else { 0 } < now
    }

    /// Whether a node takes part in the cluster.
    pub(crate) fn is_online(&self, name: &str) -> bool {
        self.nodes.iter().any(|node| node.name == name && node.online)
    }

    pub(crate) fn parse(text: &str) -> Result<Self, ToolError> {
        Self::parse_with(text, |_| ()).map(|(cib, ())| cib)
    }

    /// Also returns what `more` reads from the configuration.
    pub(crate) fn parse_with<T>(text: &str, more: fn(&Index<'_, '_>) -> T) -> Result<(Self, T), ToolError> {
        let document = document(text)?;
        let cib = document.root_element();
        let child = |path: &[&str]| {
            path.iter().try_fold(cib, |node, tag| node.children().find(|n| n.has_tag_name(*tag)))
        };
        let configuration = child(&["configuration"]).ok_or(ToolError::NoConfiguration)?;
        let index = Index::new(configuration);
        let nodes = child(&["configuration", "nodes"]);
        let named: BTreeMap<&str, &str> = nodes
            .into_iter()
            .flat_map(|nodes| nodes.children())
            .filter_map(|node| Some((node.attribute("id")?, node.attribute("uname")?)))
            .collect();
        let states: BTreeMap<&str, Node<'_, '_>> = child(&["status"])
            .into_iter()
            .flat_map(|status| status.children())
            .filter(|node| node.has_tag_name("node_state"))
            .filter_map(|node| {
                // Pacemaker ignores the history of a node without a name, so its resources would look
                // stopped.
                let id = node
                    .attribute("id")
                    .filter(|_| node.descendants().any(|n| n.has_tag_name("lrm_resource")));
                Some((node.attribute("uname").or(id)?, node))
            })
            .collect();
        // This cluster has not seen such a node yet, so it is unknown what runs there.
        let known = named.values().copied().filter(|name| !states.contains_key(name));
        let unseen = known.map(|name| NodeState { name: name.to_owned(), ..NodeState::default() });
        let seen = states.iter().map(|(name, state)| node_state(name, *state));
        let parsed = Self {
            epoch: epoch(cib),
            has_quorum: cib.attribute("have-quorum").is_some_and(is_true),
            dc: cib.attribute("dc-uuid").and_then(|id| named.get(id)).map(|&name| name.to_owned()),
            fencing_disabled_by: FENCING.into_iter().find(|name| !index.property(name).all(is_true)),
            tickets: child(&["status", "tickets"]).map(tickets).unwrap_or_default(),
            mark: child(&["status", "tickets"])
                .and_then(|tickets| tickets.attribute("sitegate-write"))
                .map(str::to_owned),
            gated: gated(&index),
            waiting: waiting(&index),
            nodes: seen.chain(unseen).collect(),
            agents: agents(&index),
            skips_probes: !index.property("enable-startup-probes").all(is_true),
            has_site_agent: index.all("primitive").any(|(_, it)| {
                it.attribute("provider") == Some("sitegate") && it.attribute("type") == Some("site")
            }),
        };
        Ok((parsed, more(&index)))
    }
}

/// Parses the version from the root element alone.
pub(crate) fn parse_version(text: &str) -> Result<Version, ToolError> {
    let document = document(text)?;
    let cib = document.root_element();
    Ok((epoch(cib), number(cib, "num_updates").unwrap_or(0)))
}

/// Parses the tickets from the element `tickets` alone.
pub(crate) fn parse_tickets(text: &str) -> Result<Tickets, ToolError> {
    Ok(tickets(document(text)?.root_element()))
}

fn document(text: &str) -> Result<Document<'_>, ToolError> {
    xml::document(text, NODES_MAX).map_err(|why| ToolError::Xml("the CIB cannot be read", why))
}

fn number<T: std::str::FromStr>(node: Node<'_, '_>, attribute: &str) -> Option<T> {
    node.attribute(attribute)?.parse().ok()
}

fn epoch(cib: Node<'_, '_>) -> Epoch {
    (number(cib, "admin_epoch").unwrap_or(0), number(cib, "epoch").unwrap_or(0))
}

fn tickets(tickets: Node<'_, '_>) -> Tickets {
    let state = |ticket: Node<'_, '_>| TicketState {
        granted: ticket.attribute("granted").is_some_and(is_true),
        standby: ticket.attribute("standby").is_some_and(is_true),
        token: number(ticket, "sitegate-token"),
        revoked: number(ticket, "sitegate-revoked"),
        node: ticket.attribute("sitegate-node").map(str::to_owned),
        expires: number(ticket, "expires").unwrap_or(0),
        last_granted: number(ticket, "last-granted").unwrap_or(0),
        gates: ticket.attribute("sitegate-gates").map(Gates::parse).unwrap_or_default(),
        armed: ticket
            .attributes()
            .filter_map(|a| Some((a.name().strip_prefix(ARMED)?.to_owned(), a.value().parse().ok()?)))
            .collect(),
        attributes: ticket
            .attribute(ATTRIBUTE_NAMES)
            .unwrap_or_default()
            .split_whitespace()
            .map(|name| (name.to_owned(), ticket.attribute(name).unwrap_or_default().to_owned()))
            .collect(),
    };
    tickets
        .children()
        .filter_map(|ticket| Some((ticket.attribute("id")?.to_owned(), state(ticket))))
        .collect()
}

/// The attribute that lists the names of the site's attributes.
pub(crate) const ATTRIBUTE_NAMES: &str = "sitegate-said";
/// The prefix of the attributes in which nodes record that they keep a deadline.
pub(crate) const ARMED: &str = "sitegate-armed-";

/// Operations that change whether a resource runs.
const MOVES: [&str; 6] = ["start", "stop", "promote", "demote", "migrate_to", "migrate_from"];
/// `op-status` of an operation that has not ended.
const PENDING: &str = "-1";
/// The `rc-code` of an operation that has not ended.
const PENDING_CODE: &str = "193";
/// The `rc-code` for a missing agent, or a missing dependency of it.
const NOT_INSTALLED_CODE: &str = "5";

fn node_state(name: &str, state: Node<'_, '_>) -> NodeState {
    let resources = state.descendants().filter(|node| node.has_tag_name("lrm_resource"));
    let history = resources.filter_map(|resource| {
        let operations = || children(resource, "lrm_rsc_op");
        let moves = |node: &Node<'_, '_>| node.attribute("operation").is_some_and(|o| MOVES.contains(&o));
        let pending = operations().filter(moves).find(|node| node.attribute("op-status") == Some(PENDING));
        let once = operations().filter(|node| node.attribute("interval") == Some("0"));
        let last = once.max_by_key(|node| number::<i64>(*node, "call-id").unwrap_or(0));
        let stopped = last.map_or(operations().next().is_none(), |last| {
            matches!(
                (last.attribute("operation"), last.attribute("rc-code")),
                (Some("stop"), Some("0")) | (Some("monitor"), Some("7"))
            )
        });
        let operation = last.and_then(|last| last.attribute("operation"));
        let code = last.and_then(|last| last.attribute("rc-code"));
        let harmless = match code {
            Some("0") => true,
            // An operation whose result was lost has this code too.
            Some(PENDING_CODE) => last.and_then(|last| last.attribute("op-status")) == Some(PENDING),
            // A missing agent has started nothing, but it has stopped nothing either.
            Some(NOT_INSTALLED_CODE) => operation == Some("start"),
            _ => false,
        };
        let failed = operation.filter(|operation| !harmless && MOVES.contains(operation));
        let starts = operations().filter(|node| {
            node.attribute("operation") == Some("start")
                && !matches!(node.attribute("rc-code"), Some("0" | PENDING_CODE))
        });
        let start_failed = starts.filter_map(|node| number(node, "last-rc-change")).max().unwrap_or(0);
        Some(History {
            resource: resource.attribute("id")?.to_owned(),
            pending: pending.and_then(|node| node.attribute("operation")).map(str::to_owned),
            stopped,
            failed: failed.map(str::to_owned),
            start_failed,
        })
    });
    NodeState {
        name: name.to_owned(),
        online: state.attribute("join") == Some("member")
            && !matches!(state.attribute("crmd"), None | Some("offline" | "0")),
        remote: state.attribute("remote_node").is_some_and(is_true),
        expected_down: state.attribute("expected") == Some("down"),
        ready: state.descendants().any(|node| node.attribute("name") == Some(READY)),
        history: history.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::CIB;

    #[test]
    fn cib_of_pacemaker_2_1_5_is_parsed() {
        let cib = Cib::parse(CIB).unwrap();
        assert!(cib.has_quorum && cib.fencing_disabled_by.is_some());
        assert_eq!(cib.dc.as_deref(), Some("paris1"));
        assert!(cib.tickets["T"].granted);
        assert_eq!((cib.tickets["T"].token, cib.tickets["U"].expires), (Some(300), 0));
        let names: Vec<&str> = cib.nodes.iter().map(|node| node.name.as_str()).collect();
        assert_eq!(names, ["paris1", "paris2"]);
        let stopped = |node: usize, id: &str| {
            cib.nodes[node].history.iter().find(|h| h.resource == id).unwrap().stopped
        };
        assert_eq!((stopped(0, "r_a"), stopped(1, "r_a")), (true, false));
    }

    #[test]
    fn a_garbled_cib_is_no_cib() {
        assert!(Cib::parse("<cib").is_err());
        assert!(Cib::parse("<cib/>").unwrap_err().to_string().contains("no configuration"));
    }

    #[test]
    fn history_without_a_clear_result_is_not_a_stop() {
        let history = |op: &str| {
            let text = format!(
                "<cib><configuration/><status><node_state id='7'><lrm_resource id='db'><lrm_rsc_op {op}/></lrm_resource></node_state></status></cib>"
            );
            let history = Cib::parse(&text).unwrap().nodes.remove(0).history.remove(0);
            (history.stopped, history.failed.is_some())
        };
        assert_eq!(history("operation='stop' interval='0' rc-code='0'"), (true, false));
        assert_eq!(history("operation='stop' interval='0' rc-code='5'"), (false, true));
        assert_eq!(history("operation='stop' interval='0' rc-code='193' op-status='8'"), (false, true));
        assert_eq!(history("operation='monitor' interval='10000' rc-code='0'"), (false, false));
    }
}
