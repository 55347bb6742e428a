//! The changes to the CIB of each step of an adoption. No I/O.
//!
//! One merge is atomic, but cannot delete. So each step has one merge that decides, and its deletions change nothing for
//! the resources.

use std::collections::BTreeMap;
use std::io;

use roxmltree::Node;

use super::reading::{Reading, Subject, interim, own_id};
use crate::cib::SHIELDED;
use crate::constraints::READY;
use crate::gates::GatedState;
use crate::xml::escaped;

/// The kinds of constraint that sitegate adds.
pub(super) const ADDED: [&str; 2] = ["rsc_ticket", "rsc_location"];

/// One change, with the steps that are shown to the user.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Edit {
    pub(super) action: Action,
    pub(super) steps: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Merges XML into the element at a path. It fails if there is none.
    Merge { path: String, xml: String },
    /// Deletes the element at a path, if there is one.
    Delete(String),
    /// Sets or removes a resource's own `target-role`, and leaves that of its members alone.
    TargetRole { resource: String, role: Option<&'static str> },
}

impl From<Action> for Edit {
    fn from(action: Action) -> Self {
        Self { action, steps: Vec::new() }
    }
}

/// The parts of one merge into the whole CIB.
#[derive(Default)]
struct Merge {
    properties: String,
    nodes: String,
    constraints: String,
    tickets: String,
    steps: Vec<String>,
}

impl Merge {
    fn mark(&mut self, ticket: &str, is_shielded: bool) {
        let (id, value) = (own_id(ticket, "shield"), if is_shielded { ticket } else { "" });
        self.properties = format!(
            r#"<cluster_property_set id="{id}"><nvpair id="{id}-ticket" name="{SHIELDED}" value="{value}"/></cluster_property_set>"#
        );
    }

    fn point(&mut self, constraints: &[Node<'_, '_>], ticket: &str) {
        let ids = constraints.iter().filter_map(|it| it.attribute("id"));
        self.constraints.extend(ids.map(|id| format!(r#"<rsc_ticket id="{id}" ticket="{ticket}"/>"#)));
    }

    fn grant(&mut self, ticket: &str, attributes: &[(&str, &str)]) {
        let more =
            Vec::from_iter(attributes.iter().map(|(name, value)| format!(r#" {name}="{}""#, escaped(value))));
        self.tickets = format!(r#"<ticket_state id="{ticket}" granted="true"{}/>"#, more.concat());
    }

    /// The edit, which takes effect only if the CIB meets the XPath `condition`.
    fn provided(self, condition: &str) -> Edit {
        let Self { properties, nodes, constraints, tickets, steps } = self;
        let status = if tickets.is_empty() {
            tickets
        } else {
            format!("<status><tickets>{tickets}</tickets></status>")
        };
        let xml = format!(
            "<cib><configuration><crm_config>{properties}</crm_config><nodes>{nodes}</nodes>\
             <constraints>{constraints}</constraints></configuration>{status}</cib>"
        );
        Edit { action: Action::Merge { path: format!("/cib{condition}"), xml }, steps }
    }
}

fn state_path(ticket: &str) -> String {
    format!("status/tickets/ticket_state[@id='{ticket}']")
}

fn clear(ticket: &str) -> Edit {
    Action::Delete(format!("/cib/{}", state_path(ticket))).into()
}

/// Deletes the remains of a shield that has ended.
fn leftovers(reading: &Reading<'_, '_>, ticket: &str) -> Vec<Edit> {
    let id = own_id(ticket, "shield");
    if reading.index.get("cluster_property_set", &id).is_none() {
        return Vec::new();
    }
    vec![clear(&interim(ticket)), Action::Delete(format!("//cluster_property_set[@id='{id}']")).into()]
}

pub(super) fn shield(reading: &Reading<'_, '_>, ticket: &str, in_force: bool) -> Vec<Edit> {
    let mut merge = Merge::default();
    merge.mark(ticket, true);
    merge.point(&reading.constraints_of(ticket), &interim(ticket));
    merge.grant(&interim(ticket), &reading.foreign_state(ticket));
    [merge.provided("")].into_iter().chain((!in_force).then(|| clear(ticket))).collect()
}

/// For a simulation: sitegate has granted the ticket.
pub(super) fn as_if_granted(ticket: &str) -> Edit {
    let mut merge = Merge::default();
    merge.grant(ticket, &[("sitegate-token", "1"), ("standby", "false")]);
    merge.provided("")
}

/// For a simulation: all nodes keep the deadlines.
pub(super) fn as_if_ready(reading: &Reading<'_, '_>) -> Edit {
    let mut merge = Merge::default();
    merge.nodes.extend(reading.nodes().map(|(id, _)| {
        format!(
            r#"<node id="{id}"><instance_attributes id="{READY}-{id}"><nvpair id="{READY}-{id}-value" name="{READY}" value="1"/></instance_attributes></node>"#
        )
    }));
    merge.provided("")
}

/// For a simulation: the resource has its ticket constraint.
pub(super) fn as_if_tied(reading: &Reading<'_, '_>, subject: &Subject) -> io::Result<Edit> {
    Ok(tie(reading, &subject.ticket, reading.ungated(subject)?).provided(""))
}

fn tie(reading: &Reading<'_, '_>, ticket: &str, ungated: Option<(&str, GatedState)>) -> Merge {
    let mut merge = Merge::default();
    if let Some((id, state)) = ungated {
        let (role, policy) = match state {
            GatedState::Promoted => (format!(r#" rsc-role="{}""#, reading.roles()[0]), "demote"),
            GatedState::Running => (String::new(), "stop"),
        };
        let own = own_id(ticket, &format!("gates-{id}"));
        merge.constraints =
            format!(r#"<rsc_ticket id="{own}" ticket="{ticket}" rsc="{id}"{role} loss-policy="{policy}"/>"#);
        merge.steps.push(format!("tie {id} to the ticket {ticket}, with loss-policy={policy}"));
    }
    merge
}

pub(super) fn gate(reading: &Reading<'_, '_>, subject: &Subject, in_force: bool) -> io::Result<Vec<Edit>> {
    let (ticket, [promoted, _]) = (&subject.ticket, reading.roles());
    let ungated = reading.ungated(subject)?;
    let (mut merge, mut condition) = (tie(reading, ticket, ungated), String::new());
    for (id, state) in unready(reading, subject)? {
        let role =
            if state == GatedState::Promoted { format!(r#" role="{promoted}""#) } else { String::new() };
        let own = own_id(ticket, &format!("ready-{id}"));
        merge.constraints.extend([format!(
            r#"<rsc_location id="{own}" rsc="{id}"><rule id="{own}-rule" score="-INFINITY"{role}><expression id="{own}-test" attribute="{READY}" operation="not_defined"/></rule></rsc_location>"#
        )]);
        merge.steps.push(format!("keep {id} off nodes that do not track the deadlines"));
    }
    let is_shielded = reading.cib.shielded.contains(ticket);
    if is_shielded {
        merge.mark(ticket, false);
        merge.point(&reading.constraints_of(&interim(ticket)), ticket);
        merge.steps.push(format!("finish the adoption of {ticket}"));
        condition =
            format!("[{}[@granted='true' and @sitegate-token and not(@standby='true')]]", state_path(ticket));
    }
    let mut edits = Vec::from_iter((!merge.steps.is_empty()).then(|| merge.provided(&condition)));
    // Until its constraint exists, only `target-role` keeps a standby from running.
    if !in_force && !reading.is_active(subject)? {
        edits
            .extend(tied(reading, ticket).into_iter().chain(ungated).flat_map(|(id, _)| enable(reading, id)));
    }
    edits.extend(leftovers(reading, ticket));
    Ok(edits)
}

/// The gated resources that could start on a node without a deputy, each with the state to keep it from.
fn unready<'a>(reading: &Reading<'a, '_>, subject: &Subject) -> io::Result<BTreeMap<&'a str, GatedState>> {
    let mut found = BTreeMap::new();
    let is_free = |id: &str| reading.nodes().count() > 1 && reading.cib.waiting.of(id).is_none();
    for (id, state) in reading.gated(subject)?.gates.primitives.into_iter().filter(|(id, _)| is_free(id)) {
        // A bundle's primitive runs on a guest node, which has no deputy.
        let outermost = reading.outermost(&id).filter(|id| reading.index.get("bundle", id).is_none());
        if let Some(id) = outermost {
            found.entry(id).and_modify(|known| *known = state.max(*known)).or_insert(state);
        }
    }
    Ok(found)
}

/// The `target-role` pairs of the resource `id` and of its members.
fn target_roles<'a, 'input>(
    reading: &Reading<'a, 'input>,
    id: &str,
) -> impl Iterator<Item = Node<'a, 'input>> {
    let all = reading.resource(id).into_iter().flat_map(|it| it.descendants());
    all.filter(|it| it.attribute("name") == Some("target-role"))
}

/// Whether a `target-role` pair keeps its resource from reaching `state`.
fn holds_back(pair: Node<'_, '_>, state: GatedState) -> bool {
    match &*pair.attribute("value").unwrap_or_default().to_ascii_lowercase() {
        "stopped" => true,
        "unpromoted" | "slave" => state == GatedState::Promoted,
        _ => false,
    }
}

/// Changes a `target-role` pair. `step` gets the name of its resource.
fn set_role(pair: Node<'_, '_>, role: &str, step: impl Fn(&str) -> String) -> Option<Edit> {
    let (pair, owner) = (pair.attribute("id")?, pair.parent()?.parent()?.attribute("id")?);
    let xml = format!(r#"<nvpair id="{pair}" value="{role}"/>"#);
    Some(Edit {
        action: Action::Merge { path: format!("//nvpair[@id='{pair}']"), xml },
        steps: vec![step(owner)],
    })
}

fn enable(reading: &Reading<'_, '_>, id: &str) -> Vec<Edit> {
    let step = |owner: &str| format!("enable {owner}, which then waits for the ticket");
    let pairs = target_roles(reading, id).filter(|it| holds_back(*it, GatedState::Promoted));
    pairs.filter_map(|it| set_role(it, "Started", step)).collect()
}

/// Undoes [`enable`], and keeps a resource that was never disabled from reaching `state` too. A member's `target-role`
/// overrides that of its group or clone, so every pair has to change.
fn disable(reading: &Reading<'_, '_>, id: &str, state: GatedState) -> Vec<Edit> {
    let role = if state == GatedState::Promoted { reading.roles()[1] } else { "Stopped" };
    let step = |owner: &str| format!("set target-role={role} for {owner}");
    let owners = Vec::from_iter(target_roles(reading, id).filter_map(|it| it.parent()?.parent()));
    let is_covered = |member: Node<'_, '_>| member.ancestors().any(|it| owners.contains(&it));
    // A bundle's containers follow only the bundle's own pair.
    let mut members = reading.index.primitives(id).into_iter().chain(reading.index.get("bundle", id));
    let whole = (!members.all(is_covered)).then(|| Edit {
        action: Action::TargetRole { resource: id.to_owned(), role: Some(role) },
        steps: vec![step(id)],
    });
    let pairs = target_roles(reading, id).filter(|it| !holds_back(*it, state));
    pairs.filter_map(|it| set_role(it, role, step)).chain(whole).collect()
}

/// The constraints that sitegate has added for `ticket`.
fn added<'a, 'input>(reading: &Reading<'a, 'input>, ticket: &str) -> Vec<Node<'a, 'input>> {
    let prefixes = ["gates-", "ready-"].map(|it| own_id(ticket, it));
    let is_own =
        |it: &Node<'_, '_>| it.attribute("id").is_some_and(|id| prefixes.iter().any(|it| id.starts_with(it)));
    ADDED.into_iter().flat_map(|it| reading.index.constraints(it)).filter(is_own).collect()
}

/// The resources that only an added constraint keeps from running, each with the state that it gates.
pub(super) fn tied<'a>(reading: &Reading<'a, '_>, ticket: &str) -> Vec<(&'a str, GatedState)> {
    let gate = |it: Node<'a, '_>| {
        let state = if it.has_attribute("rsc-role") { GatedState::Promoted } else { GatedState::Running };
        Some((it.attribute("rsc").filter(|_| it.attribute("ticket") == Some(ticket))?, state))
    };
    added(reading, ticket).into_iter().filter_map(gate).collect()
}

/// Deletes the added constraints that are one of the `elements`.
pub(super) fn delete_added(reading: &Reading<'_, '_>, ticket: &str, elements: &[&str]) -> Vec<Edit> {
    let ids = added(reading, ticket)
        .into_iter()
        .filter(|it| elements.contains(&it.tag_name().name()))
        .filter_map(|it| it.attribute("id"));
    ids.map(|id| Action::Delete(format!("//constraints/*[@id='{id}']")).into()).collect()
}

pub(super) fn ungate(reading: &Reading<'_, '_>, ticket: &str) -> io::Result<Vec<Edit>> {
    let (added, is_shielded) = (added(reading, ticket), reading.cib.shielded.contains(ticket));
    let mut edits = Vec::new();
    for (id, state) in tied(reading, ticket) {
        if reading.is_granted(ticket) {
            return Err(io::Error::other(format!("the ticket {ticket} is still granted in the CIB")));
        }
        edits.extend(disable(reading, id, state));
    }
    edits.extend(delete_added(reading, ticket, &ADDED));
    if is_shielded {
        let mut kept = reading.constraints_of(&interim(ticket));
        kept.retain(|it| !added.contains(it));
        let (mut merge, foreign) = (Merge::default(), reading.foreign_state(ticket));
        merge.mark(ticket, false);
        merge.point(&kept, ticket);
        if reading.is_granted(&interim(ticket)) && !(kept.is_empty() && foreign.is_empty()) {
            merge.grant(ticket, &foreign);
        }
        edits.extend([clear(ticket), merge.provided("")]);
    }
    edits.extend(leftovers(reading, ticket));
    Ok(edits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adoption::reading::read;

    const DISABLED: &str =
        "<meta_attributes id='m'><nvpair id='role' name='target-role' value='Stopped'/></meta_attributes>";

    fn cib(resources: &str, constraints: &str, tickets: &str) -> String {
        format!(
            "<cib validate-with='pacemaker-3.5'><configuration><nodes><node id='1' uname='a'/><node id='2' uname='b'/></nodes>\
             <resources>{resources}</resources><constraints>{constraints}</constraints></configuration>\
             <status><tickets>{tickets}</tickets></status></cib>"
        )
    }

    fn gating(cib: &str, resource: &str) -> io::Result<Vec<Edit>> {
        let subject = Subject { ticket: "a/b".to_owned(), resource: Some(resource.to_owned()) };
        read(cib, &[], |reading| gate(reading, &subject, false))
    }

    #[test]
    fn a_standby_is_enabled_only_after_its_constraint_exists() {
        let edits = gating(
            &cib(&format!("<group id='g'><primitive id='db'>{DISABLED}</primitive></group>"), "", ""),
            "g",
        );
        let steps = Vec::from_iter(edits.unwrap().into_iter().flat_map(|it| it.steps));
        let expected = [
            "tie g to the ticket a/b, with loss-policy=stop",
            "keep g off nodes that do not track the deadlines",
            "enable db, which then waits for the ticket",
        ];
        assert_eq!(steps, expected);
    }

    #[test]
    fn a_resource_that_was_disabled_under_its_own_constraint_stays_so() {
        let own = "<rsc_ticket id='own' ticket='a/b' rsc='db'/>";
        let edits =
            gating(&cib(&format!("<primitive id='db'>{DISABLED}</primitive>"), own, ""), "db").unwrap();
        assert_eq!(edits.into_iter().flat_map(|it| it.steps).count(), 1);
    }

    #[test]
    fn a_promotable_clone_is_gated_as_a_whole_in_the_words_of_its_schema() {
        let clone = "<master id='ms'><primitive id='db'/></master>";
        let edits = format!("{:?}", gating(&cib(clone, "", ""), "db").unwrap()).replace("\\\"", "'");
        assert!(
            edits.contains(
                "id='sitegate-a.2Fb.gates-ms' ticket='a/b' rsc='ms' rsc-role='Master' loss-policy='demote'"
            ),
            "{edits}"
        );
        assert!(gating(&cib(clone, "", ""), "other").unwrap_err().to_string().contains("no resource other"));
    }

    #[test]
    fn a_constraint_is_not_removed_from_a_holder_that_is_not_shielded() {
        let added = "<rsc_ticket id='sitegate-T.gates-db' ticket='T' rsc='db'/>";
        let ungating =
            |tickets| read(&cib("<primitive id='db'/>", added, tickets), &[], |it| ungate(it, "T"));
        assert!(ungating("<ticket_state id='T' granted='true'/>").is_err());
        let disable = Action::TargetRole { resource: "db".to_owned(), role: Some("Stopped") };
        assert_eq!(ungating("").unwrap()[0].action, disable);
    }

    #[test]
    fn a_hand_back_disables_every_member_that_could_start() {
        let role = |id: &str, value: &str| {
            format!(
                "<meta_attributes id='{id}-m'><nvpair id='{id}-r' name='target-role' value='{value}'/></meta_attributes>"
            )
        };
        let [a, b] = ["a", "b"].map(|id| format!("<primitive id='{id}'>{}</primitive>", role(id, "Started")));
        let stopped = format!("<primitive id='b'>{}</primitive>", role("b", "stopped"));
        for (resource, gated_role, expected) in [
            (format!("<group id='g'>{a}{b}</group>"), "", &["Stopped for a", "Stopped for b"][..]),
            (format!("<group id='g'>{a}{stopped}</group>"), "", &["Stopped for a"]),
            (
                format!("<group id='g'>{a}<primitive id='b'/></group>"),
                "",
                &["Stopped for a", "Stopped for g"],
            ),
            (
                format!("<clone id='g'>{}{a}</clone>", role("g", "Slave")),
                "",
                &["Stopped for g", "Stopped for a"],
            ),
            (format!("<bundle id='g'>{a}</bundle>"), "", &["Stopped for a", "Stopped for g"]),
            (format!("<master id='g'>{a}</master>"), "rsc-role='Master'", &["Slave for a"]),
        ] {
            let added = format!("<rsc_ticket id='sitegate-T.gates-g' ticket='T' rsc='g' {gated_role}/>");
            let edits = read(&cib(&resource, &added, ""), &[], |it| ungate(it, "T")).unwrap();
            assert_eq!(
                edits.last().unwrap().action,
                Action::Delete("//constraints/*[@id='sitegate-T.gates-g']".to_owned())
            );
            let steps = Vec::from_iter(edits.into_iter().flat_map(|it| it.steps));
            assert_eq!(
                steps,
                Vec::from_iter(expected.iter().map(|it| format!("set target-role={it}"))),
                "{resource}"
            );
        }
    }
}
