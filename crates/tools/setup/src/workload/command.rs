//! `--command`: a shell command that runs in the foreground.

use sitegate_host::diagnostic::{Period, Rejected};
use sitegate_host::text::is_control;

use super::kind::{Gate, KILL_WITHIN, Kind, quoted};

pub(super) const KIND: Kind = Kind {
    flag: "command",
    value_name: "COMMAND",
    what: "a shell command that runs in the foreground, as root",
    parse,
    fence_within: |_, _| KILL_WITHIN,
    why_slower: |_| None,
    spans_nodes: false,
    // Nothing restarts the command.
    failover_after: Some(Period::from_secs(1)),
    short_outages: "change nothing",
    replicates: false,
    is_adoptable: false,
    terms: String::new,
    hooks,
    level,
    checks: |_| String::new(),
    preparation: |gate| format!("install what `{}` needs", gate.subject),
    obstacles: |_, _| Vec::new(),
    agent: None,
    usual_subject: None,
    on_nodes: None,
};

fn parse(text: &str) -> Result<String, Rejected> {
    if text.trim().is_empty() || text.contains(is_control) {
        return Err(Rejected::new(
            "the command must be one line of text",
            "put longer commands into a script",
        ));
    }
    Ok(text.trim().to_owned())
}

fn hooks(gate: &Gate<'_>) -> String {
    let command = quoted(gate.subject);
    format!(
        r#"# Runs the command, and fails if it ends within a second.
start = {{ process = {command}, within = "10s" }}
# A clean stop with SIGTERM, before a move, revoke or standby. The site keeps its lease meanwhile.
stop = {{ process = true, within = "1m" }}
status = {{ process = true, within = "5s" }}
"#
    )
}

fn level(Gate { fence_within, .. }: &Gate<'_>) -> String {
    format!(
        r#"  # Kills the command's processes. That does not stop work that it hands to systemd or a container engine
  # (docs/containers.md).
  {{ driver = "process", within = "{fence_within}" }},
"#
    )
}
