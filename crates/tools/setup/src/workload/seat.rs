//! Shared parts of the kinds whose sites are a seat with nodes.

use sitegate_config::MemberName;
use sitegate_host::diagnostic::Period;

use super::kind::Gate;

/// The time that a node's plan needs after its first level: the `reboot` level and three kills.
const REST_OF_PLAN_MS: u64 = 6500;

/// The seat's only level.
pub(super) fn level(gate: &Gate<'_>, at_least: u8) -> String {
    let first_ms = u64::try_from(gate.fence_within.get().as_millis()).unwrap_or(u64::MAX);
    let silence = if gate.is_manual { "" } else { "trust-silence = true, " };
    format!(
        r#"  # Waits for the receipts of all enrolled nodes. A node whose plan is longer than this makes up for it with earlier deadlines.
  {{ driver = "nodes", at-least = {at_least}, {silence}within = "{}" }},
"#,
        Period::from_millis(first_ms.saturating_add(REST_OF_PLAN_MS))
    )
}

/// The table `[tls]` of the nodes' deputy.toml.
pub(super) fn deputy_tls(site: &MemberName) -> String {
    format!("[tls]\nca = \"pki/ca.pem\"\ncert = \"pki/{site}.pem\"\nkey = \"pki/{site}.key\"\n")
}
