//! The orders and colocations that tie other resources to booth. No I/O.
//!
//! Each is saved in a meta attribute of booth's resource before it changes, so that any node can restore it.

use roxmltree::Node;

use crate::adoption::edits::{Action, Edit};
use crate::adoption::reading::Reading;
use crate::index::children;
use crate::xml::escaped;

/// The prefix of those meta attributes. The constraint's id follows.
const SAVED: &str = "sitegate-saved-";
const ENDS: [&str; 4] = ["first", "then", "rsc", "with-rsc"];

/// The ids of the constraints that name one of the `booth` resources or its group, and the edits that end that.
pub(super) fn remove(reading: &Reading<'_, '_>, booth: &[String]) -> (Vec<String>, Vec<Edit>) {
    let around = booth.iter().filter_map(|id| reading.resource(id)).flat_map(|it| it.ancestors());
    let names = Vec::from_iter(around.filter_map(|it| it.attribute("id")));
    let is_booth = |id: Option<&str>| id.is_some_and(|id| names.contains(&id));
    let (mut ids, mut edits) = (Vec::new(), Vec::new());
    for constraint in ["rsc_order", "rsc_colocation"].into_iter().flat_map(|it| reading.index.constraints(it))
    {
        let members = constraint.descendants().filter(|it| it.has_tag_name("resource_ref"));
        let (own, others): (Vec<_>, Vec<_>) = members.partition(|it| is_booth(it.attribute("id")));
        let Some(id) = constraint.attribute("id") else { continue };
        if own.is_empty() && !ENDS.iter().any(|end| is_booth(constraint.attribute(*end))) {
            continue;
        }
        let (owner, saved) = (&booth[0], escaped(text(constraint)));
        // After an interruption, the first copy is the complete one.
        if reading.index.get("nvpair", &format!("{SAVED}{id}")).is_none() {
            let xml = format!(
                r#"<primitive id="{owner}"><meta_attributes id="{SAVED}{id}-set"><nvpair id="{SAVED}{id}" name="{SAVED}{id}" value="{saved}"/></meta_attributes></primitive>"#
            );
            edits.push(Action::Merge { path: format!("//primitive[@id='{owner}']"), xml }.into());
        }
        let path = format!("//constraints/*[@id='{id}']");
        if others.len() < 2 {
            edits.push(Action::Delete(path).into());
        } else {
            // The other members keep their order. A set must not become empty.
            for member in own {
                let set = member.parent().filter(|set| !others.iter().any(|it| it.parent() == Some(*set)));
                let step = match set {
                    Some(set) => format!("resource_set[@id='{}']", set.attribute("id").unwrap_or_default()),
                    None => format!(
                        "resource_set/resource_ref[@id='{}']",
                        member.attribute("id").unwrap_or_default()
                    ),
                };
                edits.push(Action::Delete(format!("{path}/{step}")).into());
            }
        }
        ids.push(id.to_owned());
    }
    (ids, edits)
}

/// Undoes [`remove`] for the constraints of this `kind`, such as `rsc_order`.
pub(super) fn restore(reading: &Reading<'_, '_>, booth: &[String], kind: &str) -> Vec<Edit> {
    let sets =
        booth.iter().filter_map(|id| reading.resource(id)).flat_map(|it| children(it, "meta_attributes"));
    let restore = |pair: Node<'_, '_>| {
        let (id, saved) = (pair.attribute("id")?.strip_prefix(SAVED)?, pair.attribute("value")?);
        saved.strip_prefix('<')?.strip_prefix(kind)?;
        Some([
            Action::Delete(format!("//constraints/*[@id='{id}']")),
            Action::Merge {
                path: "//constraints".to_owned(),
                xml: format!("<constraints>{saved}</constraints>"),
            },
            Action::Delete(format!("//meta_attributes/nvpair[@id='{SAVED}{id}']")),
        ])
    };
    sets.flat_map(|it| children(it, "nvpair")).filter_map(restore).flatten().map(Edit::from).collect()
}

fn text<'input>(element: Node<'_, 'input>) -> &'input str {
    &element.document().input_text()[element.range()]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adoption::reading::read;

    #[test]
    fn only_booth_leaves_a_constraint_and_each_is_saved_first() {
        let cib = "<cib><configuration><resources><group id='g'><primitive id='ip'/><primitive id='booth'/></group></resources>
            <constraints><rsc_order id='plain' first='g' then='db'/><rsc_colocation id='other' rsc='db' with-rsc='ip'/>
            <rsc_order id='chain'><resource_set id='s'><resource_ref id='booth'/><resource_ref id='fs'/><resource_ref id='db'/>
            </resource_set></rsc_order></constraints></configuration></cib>";
        let (ids, edits) = read(cib, &[], |it| Ok(remove(it, &["booth".to_owned()]))).unwrap();
        assert_eq!(ids, ["plain", "chain"]);
        let paths =
            edits.iter().map(|it| if let Action::Delete(path) = &it.action { &path[14..] } else { "save" });
        assert_eq!(
            Vec::from_iter(paths),
            ["save", "*[@id='plain']", "save", "*[@id='chain']/resource_set/resource_ref[@id='booth']"]
        );
    }

    #[test]
    fn orders_and_colocations_are_restored_apart() {
        let saved =
            |id: &str, kind| format!("<nvpair id='{SAVED}{id}' value='&lt;{kind} id=\"{id}\"/&gt;'/>");
        let pairs = saved("after", "rsc_order") + &saved("with", "rsc_colocation");
        let cib = format!(
            "<cib><configuration><resources><primitive id='booth'><meta_attributes>{pairs}</meta_attributes></primitive></resources></configuration></cib>"
        );
        for (kind, id) in [("rsc_order", "after"), ("rsc_colocation", "with")] {
            let edits = read(&cib, &[], |it| Ok(restore(it, &["booth".to_owned()], kind))).unwrap();
            assert_eq!(
                (edits.len(), &edits[0].action),
                (3, &Action::Delete(format!("//constraints/*[@id='{id}']")))
            );
        }
    }
}
