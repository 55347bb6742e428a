//! `--node-tickets`: each site is one node of a cluster, and runs its cluster software only under a ticket of its own.
//!
//! Killing that software proves nothing: its resources and its locks in the kernel live on. So only a clean stop spares the host a
//! reset. A marker exists from before the start until the `stop` hook has seen the node leave.

use sitegate_host::diagnostic::Period;

use super::kind::{Gate, Kind, quoted};
use super::unit;

/// The lease, unless another is asked for. A node that stalls for this long resets itself.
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
    fence_within: |_| Period::from_secs(3),
    spans_nodes: true,
    failover_after: None,
    hooks,
    level,
    preparation: |gate| {
        format!("install {}, but neither enable nor start it; see docs/clusters.md", gate.subject)
    },
    ..unit::KIND
};

const MARKER: &str = "/run/sitegate-node-ticket";
/// A shell's test that the unit `$1` has stopped without failing, and that DLM has no lockspace.
const HAS_LEFT: &str = r#"[ "$(systemctl show --value -p ActiveState "$1")" = inactive ]; [ -z "$(ls /sys/kernel/dlm 2>/dev/null)" ]"#;

fn hooks(gate: &Gate<'_>) -> String {
    let unit = quoted(gate.subject);
    // At a shutdown, systemd would stop Pacemaker only after the hand-over, which waits for this hook.
    let mode = if gate.subject == "pacemaker.service" { " --job-mode=ignore-dependencies" } else { "" };
    // `status` counts what the unit has started, and would have the host reset for it.
    let rest = if mode.is_empty() { "" } else { "\n  systemctl stop corosync.service" };
    format!(
        r#"# Leaves a marker ($0), and starts the cluster software ($1).
start = {{ within = "5m", command = ["/bin/sh", "-ec", ': >"$0"; systemctl start "$1"', "{MARKER}", {unit}] }}
# Before a revoke, a standby or a shutdown. It removes the marker only if the node has left the cluster cleanly.
stop = {{ within = "30m", command = ["/bin/sh", "-ec", '''
  systemctl stop{mode} "$1"
  {HAS_LEFT}{rest}
  rm -f "$0"
''', "{MARKER}", {unit}] }}
# Also finds the cluster software if it runs without the ticket.
status = {{ unit = {unit}, within = "5s" }}
"#
    )
}

fn level(Gate { subject, fence_within, .. }: &Gate<'_>) -> String {
    format!(
        r#"  # Stops nothing. It succeeds only if the node has left cleanly, or has not started since the boot.
  {{ driver = "command", within = "{fence_within}", command = ["/bin/sh", "-ec", '''
    [ ! -e "$0" ]
    {HAS_LEFT}
  ''', "{MARKER}", {}] }},
"#,
        quoted(subject)
    )
}
