//! Reads the state of a ticket that is being adopted from a CIB. No I/O.

use std::fmt::Write as _;
use std::io;

use roxmltree::Node;
use serde::{Deserialize, Serialize};

use crate::cib::{Cib, NODES_MAX};
use crate::constraints::{Gated, expand};
use crate::gates::{GatedState, Gates};
use crate::index::{Index, children};
use crate::proof::runs;
use crate::view::Resource;
use crate::xml;

/// A ticket to adopt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Subject {
    /// Its name in the CIB.
    pub ticket: String,
    /// A resource that it has to gate, beside those that its constraints name already.
    pub resource: Option<String>,
}

/// The ticket that the constraints name while `ticket` is shielded.
pub(super) fn interim(ticket: &str) -> String {
    format!("{ticket}-shielded")
}

/// The id of an element that sitegate adds for `ticket`. No id of one ticket begins like those of another.
pub(super) fn own_id(ticket: &str, rest: &str) -> String {
    let mut id = "sitegate-".to_owned();
    for letter in ticket.chars() {
        if letter.is_ascii_alphanumeric() || "-_".contains(letter) {
            id.push(letter);
        } else {
            write!(id, ".{:X}", u32::from(letter)).expect("a string takes any text");
        }
    }
    format!("{id}.{rest}")
}

pub(super) struct Reading<'a, 'input> {
    pub(super) cib: Cib,
    pub(super) index: Index<'a, 'input>,
    /// Pacemaker's own account of what runs where.
    resources: &'a [Resource],
    root: Node<'a, 'input>,
}

pub(super) fn read<T>(
    text: &str,
    resources: &[Resource],
    work: impl FnOnce(&Reading<'_, '_>) -> io::Result<T>,
) -> io::Result<T> {
    let cib = Cib::parse(text).map_err(io::Error::other)?;
    let document = xml::document(text, NODES_MAX).map_err(io::Error::other)?;
    let root = document.root_element();
    let index = Index::new(children(root, "configuration").next().expect("the CIB has been parsed"));
    work(&Reading { cib, index, resources, root })
}

impl<'a, 'input> Reading<'a, 'input> {
    /// The id and the name of each node that runs the cluster software.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        let members = self.index.all("node").filter(|(_, it)| it.attribute("type") != Some("remote"));
        members.filter_map(|(id, node)| Some((id, node.attribute("uname")?)))
    }

    /// Whether Pacemaker knows that the node runs nothing.
    pub(super) fn is_down(&self, name: &str) -> bool {
        self.cib.nodes.iter().any(|it| it.name == name && !it.online && it.expected_down)
    }

    /// An online node of a cluster of several that does not keep the deadlines.
    pub(super) fn unready_node(&self) -> Option<String> {
        let mut nodes =
            self.cib.nodes.iter().filter(|it| it.online && !it.remote && self.nodes().count() > 1);
        nodes.find(|it| !it.ready).map(|it| it.name.clone())
    }

    /// The `rsc_ticket` constraints that name `ticket`.
    pub(super) fn constraints_of(&self, ticket: &str) -> Vec<Node<'a, 'input>> {
        self.index.constraints("rsc_ticket").filter(|it| it.attribute("ticket") == Some(ticket)).collect()
    }

    /// The resources that the constraints gate, whether or not the ticket is shielded.
    pub(super) fn gated_now(&self, ticket: &str) -> Gated {
        let mut all = Gated::default();
        for gated in [ticket, &interim(ticket)].into_iter().filter_map(|name| self.cib.gated.get(name)) {
            all.gates.join(&gated.gates);
            all.constraints.extend(gated.constraints.iter().cloned());
        }
        all
    }

    /// The resources that the ticket gates after its adoption.
    pub(super) fn gated(&self, subject: &Subject) -> io::Result<Gated> {
        let mut all = self.gated_now(&subject.ticket);
        if let Some((id, state)) = self.ungated(subject)? {
            expand(&self.index, id, state, &mut all.gates).map_err(io::Error::other)?;
        }
        Ok(all)
    }

    /// The resource that still needs a constraint, and the state to gate.
    pub(super) fn ungated(&self, subject: &Subject) -> io::Result<Option<(&'a str, GatedState)>> {
        let Some(id) = &subject.resource else { return Ok(None) };
        let element =
            self.resource(id).ok_or_else(|| io::Error::other(format!("the cluster has no resource {id}")))?;
        // A constraint cannot name a part of a clone or a bundle.
        let whole =
            element.ancestors().find(|it| ["clone", "master", "bundle"].contains(&it.tag_name().name()));
        let id = whole.unwrap_or(element).attribute("id").unwrap_or_default();
        let (primitives, gates) = (self.index.primitives(id), self.gated_now(&subject.ticket).gates);
        let has_gate = |it: &Node<'_, '_>| it.attribute("id").is_some_and(|id| gates.of(id).is_some());
        let is_gated =
            gates.bundles.contains(id) || (!primitives.is_empty() && primitives.iter().all(has_gate));
        let is_promotable = primitives.iter().any(|it| self.index.is_promotable(*it));
        Ok((!is_gated)
            .then_some((id, if is_promotable { GatedState::Promoted } else { GatedState::Running })))
    }

    pub(super) fn resource(&self, id: &str) -> Option<Node<'a, 'input>> {
        ["primitive", "group", "clone", "master", "bundle"]
            .iter()
            .find_map(|element| self.index.get(element, id))
    }

    /// The resource that contains `id`, and that nothing else contains.
    pub(super) fn outermost(&self, id: &str) -> Option<&'a str> {
        let is_top = |it: &Node<'_, '_>| it.parent().is_some_and(|parent| parent.has_tag_name("resources"));
        self.resource(id)?.ancestors().find(is_top)?.attribute("id")
    }

    /// Whether a resource has the state that `gates` allow only with the ticket, or is on its way into it.
    pub(super) fn runs(&self, gates: &Gates) -> bool {
        let mut pending = self.cib.nodes.iter().flat_map(|it| &it.history).filter(|it| it.pending.is_some());
        self.resources.iter().any(|it| runs(it, gates))
            || pending.any(|it| {
                gates.of(&it.resource).is_some_and(|gate| it.state.is_some_and(|state| state <= gate))
            })
    }

    pub(super) fn is_granted(&self, ticket: &str) -> bool {
        self.cib.tickets.get(ticket).is_some_and(|it| it.granted)
    }

    pub(super) fn is_active(&self, subject: &Subject) -> io::Result<bool> {
        let is_held = self.is_granted(&subject.ticket) || self.cib.shielded.contains(&subject.ticket);
        Ok(self.runs(&self.gated(subject)?.gates) || is_held)
    }

    pub(super) fn state(&self, ticket: &str) -> Option<Node<'a, 'input>> {
        let tickets = children(self.root, "status").flat_map(|it| children(it, "tickets"));
        tickets.flat_map(|it| children(it, "ticket_state")).find(|it| it.attribute("id") == Some(ticket))
    }

    /// The attributes of a state that sitegate has not written. The interim ticket keeps them meanwhile.
    pub(super) fn foreign_state(&self, ticket: &str) -> Vec<(&'a str, &'a str)> {
        let name = if self.cib.shielded.contains(ticket) { interim(ticket) } else { ticket.to_owned() };
        let foreign =
            self.state(&name).filter(|it| it.attributes().all(|it| !it.name().starts_with("sitegate-")));
        let attributes = foreign.into_iter().flat_map(|it| it.attributes()).map(|it| (it.name(), it.value()));
        attributes.filter(|(name, _)| !["id", "granted"].contains(name)).collect()
    }

    /// The names of the promoted and the unpromoted role in this CIB's schema.
    pub(super) fn roles(&self) -> [&'static str; 2] {
        let version = self
            .root
            .attribute("validate-with")
            .and_then(|it| it.strip_prefix("pacemaker-")?.split_once('.'));
        let version =
            version.and_then(|(major, minor)| major.parse::<u32>().ok().zip(minor.parse::<u32>().ok()));
        if version.is_some_and(|it| it < (3, 7)) { ["Master", "Slave"] } else { ["Promoted", "Unpromoted"] }
    }
}
