//! A copy of the CIB without the faults that would hide a part of a service from a simulation. No I/O.

use std::collections::BTreeSet;
use std::ops::Range;

use roxmltree::Node;

use crate::cib::NODES_MAX;
use crate::constraints::READY;
use crate::error::ToolError;
use crate::index::{Index, children, is_true};
use crate::xml;

/// The options with which an administrator stops resources, or makes them wait for their node.
const SWITCHES: [&str; 4] = ["target-role", "standby", "stop-all-resources", "shutdown-lock"];
/// The options that keep the scheduler from acting at all.
const FREEZES: [&str; 4] = ["is-managed", "maintenance", "maintenance-mode", "shutdown"];
/// The prefix of the constraints that `crm_resource --ban` adds.
const BAN: &str = "cli-ban-";
/// The prefixes of the node attributes that record faults.
const FAULTS: [&str; 3] = ["fail-count-", "last-failure-", "#health"];
/// The prefix of the node attribute with a promotion score.
const SCORE: &str = "master-";

/// What becomes of the administrator's switches and bans in the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Switches {
    Cleared,
    /// Only they keep a resource stopped then. No node attribute does, because it may stand for a fault, as `pingd` does.
    Kept,
}

/// What the copy no longer shows about the primitives.
#[derive(Debug, Default)]
pub(super) struct Remarks {
    /// Those whose loss is an outage. A fence device serves no client.
    pub(super) critical: BTreeSet<String>,
    pub(super) disabled: BTreeSet<String>,
}

pub(super) fn copy(text: &str, switches: Switches) -> Result<(String, Remarks), ToolError> {
    let document =
        xml::document(text, NODES_MAX).map_err(|why| ToolError::Xml("the CIB cannot be read", why))?;
    let configuration = children(document.root_element(), "configuration").next();
    let index = Index::new(configuration.ok_or(ToolError::NoConfiguration)?);
    // An agent may set its score only while it runs. A node's transient attribute overrides these.
    let promotable = index.all("primitive").filter(|(_, it)| index.is_promotable(*it));
    let attributes =
        Vec::from_iter(promotable.map(|(id, _)| format!("{SCORE}{id}")).chain([READY.to_owned()]));
    let (mut copy, mut done) = (String::new(), 0);
    for (range, new) in
        document.descendants().filter_map(|node| replacement(node, text, &attributes, switches))
    {
        if range.start >= done {
            copy += &text[done..range.start];
            copy += &new;
            done = range.end;
        }
    }
    Ok((copy + &text[done..], remarks(&index)))
}

/// The part of `text` to replace for `node`. Every cluster node gets the `attributes`.
fn replacement(
    node: Node<'_, '_>,
    text: &str,
    attributes: &[String],
    switches: Switches,
) -> Option<(Range<usize>, String)> {
    let set = |name: &str, value: &str| Some((node.attribute_node(name)?.range_value(), value.to_owned()));
    match node.tag_name().name() {
        "cib" => set("have-quorum", "1"),
        // These two policies would hide the stops.
        "rsc_ticket" if matches!(node.attribute("loss-policy"), Some("fence" | "freeze")) => {
            set("loss-policy", "stop")
        }
        // Renamed and not removed, because another set may refer to it.
        "nvpair" if holds_back(node, switches) => set("name", "sitegate-ignored"),
        "rsc_location" | "rule" if is_lifted(node, switches) => {
            let score = node.attribute_node("score").or_else(|| node.attribute_node("score-attribute"))?;
            Some((score.range(), r#"score="0""#.to_owned()))
        }
        "lrm_resource" if node.children().any(has_failed) => Some((node.range(), String::new())),
        "node" => {
            let id = format!("sitegate-assumed-{}", node.range().start);
            let pair = |(number, name)| format!(r#"<nvpair id="{id}-{number}" name="{name}" value="1"/>"#);
            let pairs = String::from_iter(attributes.iter().enumerate().map(pair));
            let set = format!(r#"<instance_attributes id="{id}">{pairs}</instance_attributes>"#);
            let (start, end) = (node.range().start, node.range().end);
            Some(match node.first_child() {
                Some(first) => (first.range().start..first.range().start, set),
                None if text[start..end].ends_with("/>") => (end - 2..end, format!(">{set}</node>")),
                None => (end - "</node>".len()..end, format!("{set}</node>")),
            })
        }
        _ => None,
    }
}

/// Whether the copy ignores a location constraint, or a rule of one.
fn is_lifted(node: Node<'_, '_>, switches: Switches) -> bool {
    let Some(location) = node.ancestors().find(|it| it.has_tag_name("rsc_location")) else { return false };
    let mut attributes = node.descendants().filter_map(|it| it.attribute("attribute"));
    match switches {
        Switches::Cleared => location.attribute("id").is_some_and(|it| it.starts_with(BAN)),
        Switches::Kept => {
            node.attribute("score").is_none_or(|it| it.starts_with('-'))
                && attributes.any(|it| !it.starts_with('#') || it.starts_with("#health"))
        }
    }
}

fn holds_back(pair: Node<'_, '_>, switches: Switches) -> bool {
    let (name, value) =
        (pair.attribute("name").unwrap_or_default(), pair.attribute("value").unwrap_or_default());
    let is_of_node = pair.ancestors().any(|it| it.has_tag_name("node") || it.has_tag_name("node_state"));
    let is_parameter = !is_of_node && pair.parent().is_some_and(|it| it.has_tag_name("instance_attributes"));
    let is_fault = FAULTS.iter().any(|it| name.starts_with(it))
        || name.starts_with(SCORE) && value.starts_with(['-', '0']);
    let is_ignored = match switches {
        Switches::Cleared => SWITCHES.contains(&name),
        // In an opt-in cluster, a missing attribute would be a ban too.
        Switches::Kept => name == "symmetric-cluster",
    };
    !is_parameter && (is_ignored || FREEZES.contains(&name)) || is_of_node && is_fault
}

/// Whether an operation has failed, or has not ended. A probe may find its resource running, stopped or promoted.
fn has_failed(operation: Node<'_, '_>) -> bool {
    let is_record = operation.attribute("id").is_some_and(|it| it.ends_with("_last_failure_0"));
    let is_probe =
        operation.attribute("operation") == Some("monitor") && operation.attribute("interval") == Some("0");
    match operation.attribute("rc-code") {
        Some("0" | "7" | "8") => is_record && !is_probe,
        code => code.is_some(),
    }
}

fn remarks(index: &Index<'_, '_>) -> Remarks {
    let mut remarks = Remarks::default();
    for (id, primitive) in index.all("primitive") {
        let option = |name| {
            let own =
                [primitive].into_iter().chain(index.template(primitive)).chain(primitive.ancestors().skip(1));
            own.chain(children(index.configuration, "rsc_defaults"))
                .find_map(|it| index.meta(it, name).next())
        };
        let is_critical = !index.is_fence_device(primitive) && option("critical").is_none_or(is_true);
        remarks.critical.extend(is_critical.then(|| id.to_owned()));
        let is_disabled = option("target-role").is_some_and(|it| it.eq_ignore_ascii_case("stopped"));
        remarks.disabled.extend(is_disabled.then(|| id.to_owned()));
    }
    remarks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_has_no_fault_or_switch_and_keeps_the_rest() {
        let (copy, remarks) = copy(
            "<cib have-quorum='0'><configuration><nodes><node id='1'/><node id='2'> </node></nodes><resources>
            <primitive id='fence' class='stonith'/>
            <clone id='c'><meta_attributes><nvpair name='promotable' value='true'/></meta_attributes><primitive id='disk'/></clone>
            <group id='g'><meta_attributes><nvpair name='target-role' value='Stopped'/></meta_attributes>
            <primitive id='db'><instance_attributes><nvpair name='standby' value='kept'/></instance_attributes></primitive>
            <primitive id='report'><meta_attributes><nvpair name='critical' value='false'/></meta_attributes></primitive></group>
            </resources><constraints><rsc_ticket loss-policy='fence'/></constraints></configuration><status><node_state>
            <nvpair name='fail-count-db#start_0' value='INFINITY'/><nvpair name='master-disk' value='-1'/><nvpair name='pingd' value='0'/>
            <lrm_resource id='failed'><lrm_rsc_op id='db_last_failure_0' operation='monitor' interval='9' rc-code='7'/></lrm_resource>
            <lrm_resource id='probed'><lrm_rsc_op id='disk_last_failure_0' operation='monitor' interval='0' rc-code='8'/></lrm_resource>
            </node_state></status></cib>",
            Switches::Cleared,
        )
        .unwrap();
        xml::document(&copy, 1000).unwrap();
        for gone in ["quorum='0'", "target-role", "policy='fence'", "fail-count", "'master-disk'", "'failed'"]
        {
            assert!(!copy.contains(gone), "{gone}");
        }
        assert!(["'standby'", "pingd", "'probed'"].iter().all(|kept| copy.contains(kept)));
        assert_eq!(copy.matches(r#"name="master-disk" value="1""#).count(), 2);
        assert_eq!(
            [remarks.critical, remarks.disabled].map(|it| Vec::from_iter(it).join(" ")),
            ["db disk", "db report"]
        );
    }

    #[test]
    fn switches_and_bans_are_kept_on_request_and_bans_by_attribute_are_not() {
        let text = "<cib><configuration><constraints>
            <rsc_location id='cli-ban-db-on-a' node='a' score='-INFINITY'/>
            <rsc_location id='design'><rule score='-1'><expression attribute='#uname'/></rule></rsc_location>
            <rsc_location id='ping'><rule score='-2'><expression attribute='pingd'/></rule>
            <rule score-attribute='pingd'><expression attribute='pingd'/></rule></rsc_location></constraints></configuration>
            <status><node_state><nvpair name='standby'/><nvpair name='maintenance'/></node_state></status></cib>";
        let left = |switches| {
            let (copy, _) = copy(text, switches).unwrap();
            let all = ["-INFINITY", "-1", "-2", "score-attribute", "standby", "maintenance"];
            Vec::from_iter(all.into_iter().filter(|it| copy.contains(it))).join(" ")
        };
        assert_eq!(left(Switches::Cleared), "-1 -2 score-attribute");
        assert_eq!(left(Switches::Kept), "-INFINITY -1 standby");
    }
}
