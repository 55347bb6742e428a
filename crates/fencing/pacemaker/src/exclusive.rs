//! Which resources Pacemaker runs or promotes on one node at a time.

use std::collections::BTreeMap;

use roxmltree::Node;

use crate::gates::GatedState;
use crate::index::{Index, children, is_true};

/// The state of each primitive that Pacemaker gives to one node at a time, and only after a stop or demotion. A live
/// migration needs neither, and an abort spares the actions of a resource whose `priority` is infinite.
pub(crate) fn exclusive<'a, 'input>(index: &Index<'a, 'input>) -> BTreeMap<String, GatedState> {
    let of_primitive = |(id, primitive): (&str, Node<'a, 'input>)| {
        let sources = primitive.ancestors().chain(index.template(primitive));
        let sources = Vec::from_iter(sources.chain(children(index.configuration, "rsc_defaults")));
        let meta = |name: &'static str| sources.iter().flat_map(move |source| index.meta(*source, name));
        let is_inside = |tags: &[&str]| primitive.ancestors().any(|it| tags.contains(&it.tag_name().name()));
        let is_special = meta("allow-migrate").any(is_true)
            || meta("priority").any(|value| !value.parse().is_ok_and(|it: i64| it < 1_000_000))
            || meta("promoted-max").chain(meta("master-max")).any(|most| most != "1")
            || sources.iter().any(|source| source.attribute("type") == Some("remote"))
            || is_inside(&["bundle"]);
        let state = if is_inside(&["clone", "master"]) { GatedState::Promoted } else { GatedState::Running };
        (!is_special).then(|| (id.to_owned(), state))
    };
    index.all("primitive").filter_map(of_primitive).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::configuration;

    #[test]
    fn resources_that_may_start_without_a_stop_are_not_exclusive() {
        let meta = |name, value| {
            format!("<meta_attributes><nvpair name='{name}' value='{value}'/></meta_attributes>")
        };
        let text = format!(
            "<configuration><resources><primitive id='a'>{}</primitive><primitive id='vm'>{}</primitive>\
             <group id='g'>{}<primitive id='urgent'/></group><clone id='c'><primitive id='b'/></clone>\
             <clone id='d'>{}<primitive id='dual'/></clone><bundle id='e'><primitive id='inner'/></bundle></resources></configuration>",
            meta("priority", "10"),
            meta("allow-migrate", "true"),
            meta("priority", "INFINITY"),
            meta("promoted-max", "2"),
        );
        let expected = [("a".to_owned(), GatedState::Running), ("b".to_owned(), GatedState::Promoted)];
        assert_eq!(configuration(&text, exclusive), expected.into());
    }
}
