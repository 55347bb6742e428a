//! `--kubernetes`: the pods that name the ticket. Each site is a cluster, with a seat and nodes.

use sitegate_backend::drivers::kubernetes::{CANARY, DIRECTORY_DEFAULT, parse_namespace};
use sitegate_config::MemberName;
use sitegate_host::diagnostic::Period;

use super::kind::{FAILOVER_AFTER, Gate, Kind, quoted};
use super::seat;

pub(super) const KIND: Kind = Kind {
    flag: "kubernetes",
    value_name: "NAMESPACE",
    what: "the pods in a Kubernetes namespace that name the ticket",
    parse: parse_namespace,
    fence_within: |_, _| Period::from_secs(5),
    why_slower: |_| None,
    spans_nodes: true,
    failover_after: FAILOVER_AFTER,
    short_outages: "change nothing",
    replicates: false,
    is_adoptable: false,
    terms: String::new,
    hooks: |_| HOOKS.to_owned(),
    level: |gate| seat::level(gate, 0),
    checks: |_| CHECKS.to_owned(),
    preparation: |gate| format!("create the namespace {}, and follow docs/kubernetes.md", gate.subject),
    obstacles: |_, _| Vec::new(),
    agent: None,
    usual_subject: Some("default"),
    on_nodes: Some(on_nodes),
};

const HOOKS: &str = r#"# The pods run on the nodes, and nodes/fenced.toml says how they are fenced. The seat only waits for the nodes.
start = { nodes = true, within = "30s" }
stop = { nodes = true, within = "50s" }
status = { nodes = true, within = "5s" }
# The service also counts as down while its pods stay gated, or no scheduler looks at them.
then = [{ status = { command = ["/usr/sbin/sitegate-controller", "status"], within = "5s" } }]
"#;

const CHECKS: &str = r#"# The site takes the ticket only while its pods could start.
before-acquire = { command = ["/usr/sbin/sitegate-controller", "ready"], within = "5s" }
"#;

fn on_nodes(Gate { subject, fence_within, .. }: &Gate<'_>) -> String {
    format!(
        r#"start = {{ kubernetes = true, within = "5s" }}
# Before a move, revoke or standby, waits this long for the pods to end with their grace period.
stop = {{ kubernetes = true, within = "45s" }}
fence = [
  # Takes the ticket volume away, and kills the pods that have it. Only pods of these namespaces get it.
  {{ driver = "kubernetes", namespaces = [{}], within = "{fence_within}" }},
  # The last level resets the node, with all of its other pods (docs/kubernetes.md, "The last level").
  {{ driver = "reboot" }},
]
"#,
        quoted(subject)
    )
}

/// The nodes' fenced.toml, around the tables of the tickets.
pub(crate) fn nodes_fenced_toml(resources: &str) -> String {
    format!(
        r#"# How each node starts, stops and fences pods. After a change, run `sitegate bundle` and `helm upgrade`.
state-dir = "/var/lib/sitegate-node/fenced"
runtime-dir = "{DIRECTORY_DEFAULT}/fenced"
containment = "tree"
{resources}
# The pod of `sitegate fence test --kubernetes`.
[resource.{CANARY}]
start = {{ kubernetes = true, within = "5s" }}
fence = [{{ driver = "kubernetes", within = "5s" }}]
last-level-may-fail = true
"#
    )
}

/// The nodes' deputy.toml. `addresses` is the site's list, as in formation.toml.
pub(crate) fn deputy_toml(site: &MemberName, addresses: &str) -> String {
    format!(
        r#"# How each node finds the seat (docs/nodes.md). After a change, run `sitegate bundle` and `helm upgrade`.
seat = [{addresses}]
state-dir = "/var/lib/sitegate-node"
fence-socket = "{DIRECTORY_DEFAULT}/fenced/fenced.sock"
# A node enrols only for the tickets of its pods.
wanted-dir = "{DIRECTORY_DEFAULT}/wanted"

{}"#,
        seat::deputy_tls(site)
    )
}
