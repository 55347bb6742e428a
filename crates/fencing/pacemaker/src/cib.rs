//! The cluster information base (CIB), as far as tickets depend on it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use roxmltree::{Document, Node};
use sitegate_fence_client::wire::Name;

use crate::agents::{Agent, agents};
use crate::constraints::{Constraint, Gated, gated, waiting};
use crate::drbd::promotable;
use crate::error::{ToolError, Unproven};
use crate::exclusive::exclusive;
use crate::gates::{GatedState, Gates};
use crate::history::{NodeState, node_state};
use crate::index::{Index, is_true, number};
use crate::xml;

/// The most elements, attributes and texts: some ten thousand resources on a hundred nodes.
pub(crate) const NODES_MAX: u32 = 20_000_000;

/// The property that enables node fencing: its name since Pacemaker 3.0.2, and the older name that still
/// works.
const FENCING: [&str; 2] = ["fencing-enabled", "stonith-enabled"];

#[derive(Clone, Debug, Default)]
pub(crate) struct Cib {
    /// The version of the configuration.
    pub(crate) epoch: Epoch,
    /// A hash of the configuration. A revoke changes only the epoch.
    pub(crate) digest: u64,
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
    /// `maintenance-mode` is on, or a rule may turn it on.
    pub(crate) has_maintenance_mode: bool,
    /// See [`exclusive`].
    pub(crate) exclusive: BTreeMap<String, GatedState>,
    /// See [`promotable`].
    pub(crate) promotable: BTreeMap<String, Option<String>>,
    /// The tickets that gate nothing on purpose, during an [adoption](crate::adoption) or a hand-back.
    pub(crate) shielded: BTreeSet<String>,
}

/// The cluster property whose values are the shielded tickets.
pub(crate) const SHIELDED: &str = "sitegate-shielded";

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
    /// The `last_granted` of the grant whose end is known to be [settled](crate::settle).
    pub(crate) settled: Option<u64>,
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
    /// Whether there is no trace of the lease under `token`, as after a cleanup or in a restored CIB.
    pub(crate) fn lacks(&self, token: u64) -> bool {
        !self.standby && self.token < Some(token) && self.revoked < Some(token)
    }

    /// Whether Pacemaker must stop the gated resources.
    pub(crate) const fn is_withheld(&self) -> bool {
        !self.granted || self.standby
    }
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

    /// The constraints that name `ticket`.
    pub(crate) fn constraints_of(&self, ticket: &Name) -> &[Constraint] {
        self.gated.get(ticket.as_str()).map_or(&[], |gated| &gated.constraints)
    }

    /// The resources that the constraints of `ticket` gate now.
    pub(crate) fn gated_by(&self, ticket: &Name) -> Gates {
        self.gated.get(ticket.as_str()).map(|gated| gated.gates.clone()).unwrap_or_default()
    }

    /// The resources that a ticket gates now, and those that it gated when it was granted.
    pub(crate) fn gates_of(&self, ticket: &Name) -> Gates {
        let mut gates = self.gated_by(ticket);
        if let Some(state) = self.tickets.get(ticket.as_str()).filter(|_| !self.is_shielded(ticket)) {
            gates.join(&state.gates);
        }
        gates
    }

    pub(crate) fn is_shielded(&self, ticket: &Name) -> bool {
        self.shielded.contains(ticket.as_str())
    }

    pub(crate) fn is_granted(&self, ticket: &Name) -> bool {
        self.tickets.get(ticket.as_str()).is_some_and(|state| state.granted)
    }

    /// Fails if a constraint names `ticket` and its resources are not known.
    pub(crate) fn understands(&self, ticket: &Name) -> Result<(), Unproven> {
        let mut constraints = self.constraints_of(ticket).iter();
        let unresolved =
            constraints.find_map(|constraint| Some((&constraint.id, constraint.unresolved.as_ref()?)));
        unresolved.map_or(Ok(()), |(id, why)| {
            Err(Unproven::Unresolved { constraint: id.clone(), why: why.clone() })
        })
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
            digest: BuildHasherDefault::<DefaultHasher>::new().hash_one(&text[configuration.range()]),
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
            has_maintenance_mode: index.property("maintenance-mode").any(is_true),
            exclusive: exclusive(&index),
            promotable: promotable(&index),
            shielded: index.property(SHIELDED).map(str::to_owned).collect(),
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
        settled: number(ticket, "sitegate-settled"),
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
    fn an_unresolved_constraint_is_not_understood() {
        let ticket = Name::new("U").unwrap();
        assert_eq!(Cib::parse(CIB).unwrap().understands(&ticket), Ok(()));
        let cib = Cib::parse(&CIB.replace("rsc=\"mytag\"", "rsc=\"gone\"")).unwrap();
        assert!(cib.understands(&ticket).unwrap_err().to_string().contains("constraint s3"));
    }

    #[test]
    fn a_garbled_cib_is_no_cib() {
        assert!(Cib::parse("<cib").is_err());
        assert!(Cib::parse("<cib/>").unwrap_err().to_string().contains("no configuration"));
    }
}
