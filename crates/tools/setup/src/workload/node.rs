//! `--node-tickets`: each site is one node of a cluster, and runs its cluster software only under a ticket of
//! its own.

use sitegate_host::diagnostic::Period;

use super::kind::{Gate, Kind, quoted};
use super::unit;

/// The default lease. A node that stalls for this long resets itself.
pub(crate) const EXPIRE: Period = Period::from_secs(20);

pub(crate) const TERMS: &str = "\
# A node takes its ticket again after each reset, however often that happens.
takeover-limit = 1000\n";

pub(crate) const WATCHDOG: &str = "
# Resets this host if the fence daemon hangs. Without a hardware watchdog, load the module softdog.
[watchdog]
timeout = \"10s\"
";

pub(crate) const KIND: Kind = Kind {
    flag: "node-tickets",
    fence_within: |_, _| Period::from_secs(3),
    why_slower: |_| None,
    spans_nodes: true,
    failover_after: None,
    short_outages: "change nothing",
    replicates: false,
    is_adoptable: false,
    hooks,
    level,
    preparation: |gate| {
        format!("install {}, but neither enable nor start it; see docs/clusters.md", gate.subject)
    },
    ..unit::KIND
};

fn hooks(gate: &Gate<'_>) -> String {
    let unit = quoted(gate.subject);
    format!(
        r#"start = {{ cluster-node = {unit}, within = "5m" }}
# Before a revoke, a standby or a shutdown. It succeeds only if the node has left the cluster cleanly.
stop = {{ cluster-node = {unit}, within = "30m" }}
# Also finds the cluster software if it runs without the ticket.
status = {{ unit = {unit}, within = "5s" }}
"#
    )
}

fn level(Gate { subject, fence_within, .. }: &Gate<'_>) -> String {
    format!(
        r#"  # Stops nothing. It succeeds only if the node has left cleanly, or has not started since the boot.
  {{ driver = "cluster-node", unit = {}, within = "{fence_within}" }},
"#,
        quoted(subject)
    )
}
