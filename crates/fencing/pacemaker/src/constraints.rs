//! The constraints that name a ticket (`rsc_ticket`), expanded as Pacemaker does it (`pcmk_sched_tickets.c`).
//! `crm_ticket -c` expands nothing.

use std::collections::BTreeMap;

use roxmltree::Node;

use crate::gates::{GatedState, Gates};
use crate::index::{Index, children};

/// A constraint that names a ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Constraint {
    pub(crate) id: String,
    pub(crate) loss_policy: String,
    /// Why the constraint's resources are not known. Such a constraint rules out any proof.
    pub(crate) unresolved: Option<String>,
    /// Why Pacemaker may leave some of its resources running without the ticket.
    pub(crate) ineffective: Option<&'static str>,
}

/// The resources that a ticket gates, and the constraints that do so.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Gated {
    pub(crate) gates: Gates,
    pub(crate) constraints: Vec<Constraint>,
}

/// The attribute of nodes that keep the deadlines, as the agent of the site sets it.
pub(crate) const READY: &str = "sitegate-ready";

/// The gated resources of each ticket.
pub(crate) fn gated(index: &Index<'_, '_>) -> BTreeMap<String, Gated> {
    let mut gated: BTreeMap<String, Gated> = BTreeMap::new();
    for element in index.constraints("rsc_ticket") {
        let Some(ticket) = element.attribute("ticket") else { continue };
        let of_ticket = gated.entry(ticket.to_owned()).or_default();
        of_ticket.constraints.push(constraint(index, element, &mut of_ticket.gates));
    }
    gated
}

/// Reads one constraint, and adds its resources to `gates`.
fn constraint(index: &Index<'_, '_>, element: Node<'_, '_>, gates: &mut Gates) -> Constraint {
    let mut found =
        Constraint { id: element.attribute("id").unwrap_or_default().to_owned(), ..Constraint::default() };
    let mut named: Vec<_> =
        element.attribute("rsc").map(|id| (id, element.attribute("rsc-role"))).into_iter().collect();
    for set in sets(index, element, &mut found) {
        if !set.children().any(|node| node.is_element()) {
            found.unresolved = Some("one of its resource sets is empty".to_owned());
        }
        for member in set.children().filter(Node::is_element) {
            match member.attribute("id").filter(|_| member.has_tag_name("resource_ref")) {
                Some(id) => named.push((id, set.attribute("role"))),
                None => found.unresolved = Some(unknown(member)),
            }
        }
    }
    if named.is_empty() {
        found.unresolved.get_or_insert_with(|| "it names no resource".to_owned());
    }
    let promoted_only =
        !named.is_empty() && named.iter().all(|(_, role)| gate(*role) == GatedState::Promoted);
    let policy = element.attribute("loss-policy").unwrap_or(if promoted_only { "demote" } else { "stop" });
    found.loss_policy = policy.to_ascii_lowercase();
    for (id, role) in named {
        if let Err(why) = expand(index, id, gate(role), gates) {
            found.unresolved = Some(why);
        }
        found.ineffective = found.ineffective.or_else(|| ineffective(index, id, role, &found.loss_policy));
    }
    found
}

/// The resource sets of a constraint, with `id-ref` resolved.
///
/// After a reference, Pacemaker 2.1.5 to 3.0 continue with the sets that follow its target instead of the
/// constraint's own. Both count here.
fn sets<'a, 'input>(
    index: &Index<'a, 'input>,
    element: Node<'a, 'input>,
    found: &mut Constraint,
) -> Vec<Node<'a, 'input>> {
    let mut sets = Vec::new();
    let mut queue = element.children().filter(Node::is_element).collect::<Vec<_>>();
    while let Some(written) = queue.pop() {
        if !written.has_tag_name("resource_set") {
            found.unresolved = Some(unknown(written));
            continue;
        }
        let Some(set) = index.resolve(written) else {
            let target = written.attribute("id-ref").unwrap_or_default();
            found.unresolved = Some(format!("it refers to the resource set {target}, which does not exist"));
            continue;
        };
        if sets.contains(&set) {
            continue;
        }
        sets.push(set);
        if set != written {
            let following = |node: Node<'a, 'input>| {
                node.next_siblings().skip(1).filter(|node| node.has_tag_name("resource_set"))
            };
            queue.extend(following(set));
            if following(set).chain(following(written)).next().is_some() {
                found.ineffective = Some(
                    "after a set with id-ref, Pacemaker continues with the sets that follow the referenced one, and skips the constraint's own",
                );
            } else if set.children().filter_map(|node| node.attribute("id")).any(|id| index.is_alias(id)) {
                found.ineffective = Some(
                    "Pacemaker does not expand tags and templates in a set that is included with id-ref",
                );
            }
        }
    }
    sets
}

fn unknown(element: Node<'_, '_>) -> String {
    format!("it contains the unknown element <{}>", element.tag_name().name())
}

/// Why the loss of the ticket may not stop or demote `id`.
fn ineffective(index: &Index<'_, '_>, id: &str, role: Option<&str>, policy: &str) -> Option<&'static str> {
    if !matches!(policy, "stop" | "demote" | "fence" | "freeze") {
        return Some("its loss-policy is unknown");
    }
    if index.tagged(id).any(|member| index.is_alias(member)) {
        return Some("Pacemaker does not expand a template or a tag inside a tag");
    }
    match role {
        None | Some("Started") => None,
        Some("Promoted" | "Master") => {
            let plain = index.primitives(id).into_iter().any(|primitive| !index.is_promotable(primitive));
            (plain && policy != "stop")
                .then_some("it names the promoted role of a resource that is not promotable")
        }
        Some("Unpromoted" | "Slave" | "Stopped") => (policy == "fence")
            .then_some("loss-policy=fence acts only on instances in the role that it names"),
        Some(_) => Some("its role is unknown"),
    }
}

/// Adds the primitives and bundles that `id` stands for.
///
/// # Errors
/// `id`, or a member of the tag `id`, stands for no resource. The other members are added nevertheless.
pub(crate) fn expand(
    index: &Index<'_, '_>,
    id: &str,
    gate: GatedState,
    into: &mut Gates,
) -> Result<(), String> {
    let mut expanded = Ok(());
    for id in index.untagged(id) {
        let primitives = index.primitives(id);
        primitives.iter().filter_map(|node| node.attribute("id")).for_each(|id| into.gate(id, gate));
        // A bundle's containers may keep running if only the promoted role needs the ticket.
        if gate == GatedState::Running && index.get("bundle", id).is_some() {
            into.bundles.insert(id.to_owned());
        } else if primitives.is_empty() {
            expanded = Err(format!("{id} matches no resource"));
        }
    }
    expanded
}

/// The resources that may run only on nodes that are ready.
pub(crate) fn waiting(index: &Index<'_, '_>) -> Gates {
    let waits = |rule: Node<'_, '_>| {
        let conditions: Vec<_> = rule.children().filter(Node::is_element).collect();
        rule.attribute("score").is_some_and(|score| score.eq_ignore_ascii_case("-infinity"))
            && (conditions.len() == 1 || rule.attribute("boolean-op") == Some("or"))
            && conditions.iter().any(|expression| {
                expression.attribute("attribute") == Some(READY)
                    && expression.attribute("operation") == Some("not_defined")
            })
    };
    let mut waiting = Gates::default();
    for location in index.constraints("rsc_location").filter(|node| index.resolved(*node, "rule").any(waits))
    {
        let in_sets = index.resolved(location, "resource_set").flat_map(|set| children(set, "resource_ref"));
        for id in location.attribute("rsc").into_iter().chain(in_sets.filter_map(|node| node.attribute("id")))
        {
            // A resource that cannot be resolved does not count as waiting, which is the safe side.
            let _ = expand(index, id, GatedState::Running, &mut waiting);
        }
    }
    waiting
}

/// The gate for a constraint's role. With any role but the promoted one, the resource must not run at all.
fn gate(role: Option<&str>) -> GatedState {
    match role {
        Some("Promoted" | "Master") => GatedState::Promoted,
        _ => GatedState::Running,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{CIB, configuration};

    #[test]
    fn constraints_are_expanded_as_pacemaker_does_it() {
        let found = configuration(CIB, gated);
        assert_eq!(found["T"].gates.to_string(), "r_a r_b r_c r_db:promoted r_t");
        assert_eq!(found["U"].gates.to_string(), "r_tag");
        let policies: Vec<&str> = found["T"].constraints.iter().map(|c| c.loss_policy.as_str()).collect();
        assert_eq!(policies, ["stop", "freeze"]);
    }

    #[test]
    fn a_bundle_is_gated_with_its_containers() {
        let text = "<configuration><resources><bundle id='web'><docker image='x'/><primitive id='httpd'/></bundle></resources>
            <constraints><rsc_ticket id='c' ticket='T' rsc='web'/></constraints></configuration>";
        let gates = configuration(text, gated)["T"].gates.clone();
        assert_eq!(gates.to_string(), "bundle:web httpd");
        assert_eq!(Gates::parse(&gates.to_string()), gates);
        for (id, gated) in [
            ("web-docker-0", true),
            ("web-1", true),
            ("web-ip-192.168.1.2", true),
            ("httpd:1", true),
            ("web-vip", false),
            ("website", false),
            ("other", false),
        ] {
            assert_eq!(gates.of(id).is_some(), gated, "{id}");
        }
    }

    #[test]
    fn readiness_constraint_is_recognised_by_its_rule() {
        let location = |rsc: &str, score: &str| {
            format!(
                "<rsc_location id='l-{rsc}' rsc='{rsc}'><rule id='r-{rsc}' score='{score}'>\
                 <expression id='e-{rsc}' attribute='sitegate-ready' operation='not_defined'/></rule></rsc_location>"
            )
        };
        let text = format!(
            "<configuration><resources><group id='all'><primitive id='db'/><primitive id='ip'/></group><primitive id='web'/></resources>
            <constraints>{}{}</constraints></configuration>",
            location("all", "-INFINITY"),
            location("web", "-100"),
        );
        assert_eq!(configuration(&text, waiting).to_string(), "db ip");
    }

    /// Ticket T with the given attributes and content of its constraint.
    fn ticket(attributes: &str, content: &str) -> (String, Constraint) {
        let text = format!(
            "<configuration><resources><template id='unused'/><template id='base'/><primitive id='a' template='base'/><primitive id='b'/><group id='empty'/>
            <master id='ms'><primitive id='db'/></master></resources>
            <tags><tag id='all'><obj_ref id='a'/></tag><tag id='odd'><obj_ref id='a'/><obj_ref id='o1'/></tag><tag id='deep'><obj_ref id='base'/></tag></tags><constraints>
            <rsc_order id='o1'><resource_set id='shared' role='Promoted'><resource_ref id='ms'/></resource_set></rsc_order>
            <rsc_order id='o2'><resource_set id='first'><resource_ref id='a'/></resource_set><resource_set id='then'><resource_ref id='b'/></resource_set><resource_set id-ref='first'/></rsc_order>
            <rsc_order id='o3'><resource_set id='tagged'><resource_ref id='all'/></resource_set></rsc_order>
            <rsc_ticket id='c' ticket='T' {attributes}>{content}</rsc_ticket></constraints></configuration>"
        );
        let mut found = configuration(&text, gated).remove("T").unwrap();
        (found.gates.to_string(), found.constraints.remove(0))
    }

    #[test]
    fn a_referenced_set_counts_with_its_role() {
        let (gates, constraint) = ticket("", "<!-- note --><resource_set id-ref='shared'/>");
        assert_eq!((gates.as_str(), constraint.loss_policy.as_str()), ("db:promoted", "demote"));
        assert_eq!((constraint.unresolved, constraint.ineffective), (None, None));
        assert_eq!(ticket("", "<resource_set id-ref='first'/>").0, "a b");
    }

    #[test]
    fn a_constraint_that_expands_to_nothing_is_unresolved() {
        for (attributes, content, why) in [
            ("", "", "names no resource"),
            ("rsc='gone'", "", "gone matches no"),
            ("rsc='unused'", "", "unused matches no"),
            ("rsc='empty'", "", "empty matches no"),
            ("rsc='odd'", "", "o1 matches no"),
            ("", "<resource_set id-ref='o1'/>", "does not exist"),
            ("rsc='a'", "<resource_set id='s'/>", "is empty"),
            ("rsc='a'", "<novelty/>", "<novelty>"),
            ("", "<resource_set id='s'><novelty id='a'/></resource_set>", "<novelty>"),
        ] {
            let found = ticket(attributes, content).1.unresolved.unwrap_or_default();
            assert!(found.contains(why), "{attributes} {content}: {found}");
        }
    }

    #[test]
    fn unenforced_constraint_is_detected() {
        for (attributes, content, why) in [
            ("", "<resource_set id-ref='first'/>", "skips"),
            ("", "<resource_set id-ref='tagged'/>", "included with id-ref"),
            ("rsc='deep'", "", "inside a tag"),
            ("rsc='a' rsc-role='Promoted'", "", "not promotable"),
            ("rsc='a' rsc-role='Leader'", "", "role is unknown"),
            ("rsc='a' loss-policy='linger'", "", "loss-policy is unknown"),
            ("rsc='ms' rsc-role='Unpromoted' loss-policy='fence'", "", "only on instances"),
        ] {
            let found = ticket(attributes, content).1.ineffective.unwrap_or_default();
            assert!(found.contains(why), "{attributes} {content}: {found}");
        }
    }

    #[test]
    fn a_referenced_rule_counts_unless_it_has_further_conditions() {
        let ready = "<expression attribute='sitegate-ready' operation='not_defined'/>";
        let text = format!(
            "<configuration><resources><primitive id='a'/><primitive id='b'/><primitive id='c'/></resources><constraints>
            <rsc_location rsc='a'><rule id='r' score='-INFINITY'>{ready}</rule></rsc_location><rsc_location rsc='b'><rule id-ref='r'/></rsc_location>
            <rsc_location rsc='c'><rule score='-INFINITY'>{ready}<expression attribute='rack' operation='defined'/></rule></rsc_location>
            </constraints></configuration>"
        );
        assert_eq!(configuration(&text, waiting).to_string(), "a b");
    }
}
