//! The nodes in the CIB's status, and the operations that they have recorded.

use std::collections::BTreeSet;

use roxmltree::Node;

use crate::constraints::READY;
use crate::gates::{GatedState, primitive_of};
use crate::index::{children, is_true, number};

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
    /// Whether the node is on standby until its next start. A lasting standby is part of the configuration.
    pub(crate) standby: bool,
    /// Whether `shutdown-lock` makes a resource wait for this node.
    pub(crate) has_locks: bool,
    pub(crate) history: Vec<History>,
    /// The resources that have a fail count here.
    pub(crate) failures: BTreeSet<String>,
}

/// The last operations on a resource on one node.
#[derive(Clone, Debug, Default)]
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
    /// The state that the resource is known to have, or that a pending operation enters or leaves.
    pub(crate) state: Option<GatedState>,
}

impl NodeState {
    /// The history of each instance of a primitive.
    pub(crate) fn history_of(&self, id: &str) -> impl Iterator<Item = &History> {
        self.history.iter().filter(move |history| primitive_of(&history.resource) == id)
    }
}

/// Operations that change whether a resource runs.
const MOVES: [&str; 6] = ["start", "stop", "promote", "demote", "migrate_to", "migrate_from"];
/// `op-status` of an operation that has not ended.
const PENDING: &str = "-1";
/// The `rc-code` of an operation that has not ended.
const PENDING_CODE: &str = "193";
/// The `rc-code` for a missing agent, or a missing dependency of it.
const NOT_INSTALLED_CODE: &str = "5";

pub(crate) fn node_state(name: &str, state: Node<'_, '_>) -> NodeState {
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
        let pending = pending.and_then(|node| node.attribute("operation"));
        let state = match (pending, operation, code) {
            (Some("start" | "stop"), ..) | (None, Some("start" | "demote" | "monitor"), Some("0")) => {
                Some(GatedState::Running)
            }
            (Some("promote" | "demote"), ..)
            | (None, Some("promote"), Some("0"))
            | (None, Some("monitor"), Some("8")) => Some(GatedState::Promoted),
            _ => None,
        };
        Some(History {
            state,
            resource: resource.attribute("id")?.to_owned(),
            pending: pending.map(str::to_owned),
            stopped,
            failed: failed.map(str::to_owned),
            start_failed,
        })
    });
    // Such as `fail-count-db#monitor_10000`.
    let counts = state.descendants().filter(|node| node.attribute("value").is_some_and(|value| value != "0"));
    let failures = counts
        .filter_map(|node| node.attribute("name")?.strip_prefix("fail-count-")?.split(['#', ':']).next());
    NodeState {
        failures: failures.map(str::to_owned).collect(),
        name: name.to_owned(),
        online: state.attribute("join") == Some("member")
            && !matches!(state.attribute("crmd"), None | Some("offline" | "0")),
        remote: state.attribute("remote_node").is_some_and(is_true),
        expected_down: state.attribute("expected") == Some("down"),
        ready: state.descendants().any(|node| node.attribute("name") == Some(READY)),
        standby: state.descendants().any(|node| {
            node.attribute("name") == Some("standby") && node.attribute("value").is_some_and(is_true)
        }),
        has_locks: state
            .descendants()
            .any(|node| node.attribute("shutdown-lock").is_some_and(|it| it != "0")),
        history: history.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cib::Cib;

    #[test]
    fn states_and_fail_counts_are_read() {
        let node = |inner: &str| {
            let text = format!(
                "<cib><configuration/><status><node_state uname='a'>{inner}</node_state></status></cib>"
            );
            Cib::parse(&text).unwrap().nodes.remove(0)
        };
        for (op, state) in [
            ("operation='start' rc-code='0'", Some(GatedState::Running)),
            ("operation='demote' rc-code='193' op-status='-1'", Some(GatedState::Promoted)),
            ("operation='monitor' rc-code='193' op-status='-1'", None),
            ("operation='monitor' rc-code='5'", None),
        ] {
            let node = node(&format!("<lrm_resource id='db'><lrm_rsc_op interval='0' {op}/></lrm_resource>"));
            assert_eq!(node.history[0].state, state, "{op}");
        }
        let counts = "<nvpair name='fail-count-db:1#stop_0' value='2'/><nvpair name='fail-count-ip#stop_0' value='0'/>";
        assert_eq!(Vec::from_iter(node(counts).failures), ["db"]);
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
