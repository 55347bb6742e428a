//! `--compose`: a project of Docker Compose.

use sitegate_backend::drivers::compose::parse_file;
use sitegate_fence::backends::compose::host::obstacles;

use super::kind::{Gate, Kind, quoted};
use super::unit;

pub(super) mod adoption;
mod relocate;

pub(super) const KIND: Kind = Kind {
    flag: "compose",
    value_name: "FILE",
    what: "a project of Docker Compose, by its file",
    parse: |text| parse_file(text).map(|path| path.display().to_string()),
    why_slower: |_| Some("because Docker has to end the containers".to_owned()),
    hooks,
    level,
    preparation: |gate| format!("install {} and its images, but do not start it", gate.subject),
    obstacles,
    ..unit::KIND
};

fn hooks(gate: &Gate<'_>) -> String {
    let file = quoted(gate.subject);
    format!(
        r#"# Runs `docker compose up`, and waits for the containers' health checks.
start = {{ compose = {file}, within = "5m" }}
# A clean stop, before a move, revoke or standby. The site keeps its lease meanwhile.
stop = {{ compose = {file}, within = "5m" }}
# The health check at the holder. Elsewhere, it finds a container that runs without the ticket.
status = {{ compose = {file}, within = "10s" }}
"#
    )
}

fn level(Gate { subject, fence_within, .. }: &Gate<'_>) -> String {
    format!(
        r#"  # Kills the containers, and keeps Docker from starting them. It fails if Docker does not answer.
  {{ driver = "compose", file = {}, within = "{fence_within}" }},
"#,
        quoted(subject)
    )
}
