//! `[pacemaker]` as it is written.

use std::collections::BTreeMap;

use serde::Deserialize;
use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::List;

use crate::agent::host_name;
use crate::config::Resource;
use crate::config::check::Check;
use crate::roster::Roster;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct RawRoster {
    nodes: List<String>,
    node: Option<String>,
}

impl Check<'_> {
    pub(super) fn roster(&mut self, raw: RawRoster, resources: &BTreeMap<Name, Resource>) -> Roster {
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let span = raw.nodes.span();
        for node in raw.nodes.get_ref() {
            if node.get_ref().is_empty() || !node.get_ref().chars().all(good) {
                self.problem(node.span(), "not the name of a node", "write them as `crm_node -l` shows them");
            }
        }
        let nodes: Vec<String> = raw.nodes.into_items();
        // Its receipts would say nothing of the other nodes.
        for (name, _) in resources.iter().filter(|(_, resource)| !resource.plan.spans_cluster()) {
            let cause = format!("{name} may run on any of these nodes, and its plan fences this one alone");
            self.problem(span.clone(), cause, "add a level { driver = \"pacemaker\", … } to its `fence`");
        }
        Roster { nodes, here: raw.node.unwrap_or_else(host_name) }
    }
}
