//! `--postgres`: a PostgreSQL primary, with its standby at the other site.

use sitegate_backend::drivers::postgres::{PROGRAM, parse_data_dir};
use sitegate_host::diagnostic::Period;

use super::kind::{Gate, KILL_WITHIN, Kind, quoted};
use super::replica;

pub(super) mod adoption;
mod plan;
mod successor;
mod template;

pub(super) const KIND: Kind = Kind {
    flag: "postgres",
    value_name: "DIRECTORY",
    what: "a PostgreSQL primary, by its data directory; the other site runs its standby",
    parse: |text| parse_data_dir(text).map(|path| path.display().to_string()),
    fence_within: |_, _| KILL_WITHIN,
    why_slower: |_| None,
    spans_nodes: false,
    // Nothing else restarts the server, so this only has to outlast a short stall.
    failover_after: Some(Period::from_secs(10)),
    short_outages: "move nothing, but commits wait while the standby is cut off",
    replicates: true,
    is_adoptable: true,
    terms: replica::terms,
    hooks,
    level,
    checks,
    preparation: |_| {
        "prepare PostgreSQL and write /etc/sitegate/postgres.password, as in docs/postgresql.md".to_owned()
    },
    obstacles: |fenced, is_new| sitegate_postgres::check::check(fenced, is_new).problems,
    agent: Some(PROGRAM),
    usual_subject: None,
    on_nodes: None,
};

fn hooks(gate: &Gate<'_>) -> String {
    let directory = quoted(gate.subject);
    format!(
        r#"# Promotes the standby, after any crash recovery that it needs.
start = {{ postgres = {directory}, within = "10m" }}
# Shuts down cleanly and waits until the other site has all WAL, before a move, revoke or standby.
stop = {{ postgres = {directory}, within = "10m" }}
# The health check at the holder. Elsewhere, it finds a primary that runs without the ticket.
status = {{ postgres = {directory}, within = "5s" }}
"#
    )
}

fn level(Gate { subject, fence_within, .. }: &Gate<'_>) -> String {
    format!(
        r#"  # Kills a primary, and leaves a standby running. This level also configures the agent: add mode = "async" for asynchronous
  # replication (docs/postgresql.md, "Settings").
  {{ driver = "postgres", data-dir = {}, password-file = "postgres.password", within = "{fence_within}" }},
"#,
        quoted(subject)
    )
}

fn checks(gate: &Gate<'_>) -> String {
    format!(
        r#"# The site takes the ticket only if its standby is in sync or streaming.
before-acquire = {{ command = ["/usr/sbin/{PROGRAM}", "ready", {}], within = "10s" }}
"#,
        quoted(gate.subject)
    )
}
