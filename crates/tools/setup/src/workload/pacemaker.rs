//! `--pacemaker`: a resource of a Pacemaker cluster.

use std::path::Path;

use sitegate_backend::config::{Config as FenceConfig, DEFAULT_PATH};
use sitegate_host::diagnostic::{Period, Rejected};

use super::kind::{FAILOVER_AFTER, Gate, Kind, quoted};

pub(super) mod adoption;

pub(crate) const KIND: Kind = Kind {
    flag: "pacemaker",
    value_name: "RESOURCE",
    what: "a Pacemaker resource, group or clone",
    parse,
    // Three times Pacemaker's default timeout for a stop.
    fence_within: |_, _| Period::from_secs(60),
    why_slower: |_| None,
    spans_nodes: true,
    failover_after: FAILOVER_AFTER,
    short_outages: "change nothing",
    replicates: false,
    is_adoptable: false,
    terms: String::new,
    hooks,
    level,
    checks: |_| String::new(),
    preparation: |Gate { ticket, subject, .. }| {
        format!(
            "run `pcs constraint ticket add {ticket} {subject} loss-policy=stop`, which stops it; --adopt needs no stop, and also \
             sets up clusters of several nodes"
        )
    },
    obstacles,
    agent: None,
    usual_subject: None,
    on_nodes: None,
};

fn parse(text: &str) -> Result<String, Rejected> {
    let is_id = text.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && text.chars().all(|c| c.is_alphanumeric() || "-_.".contains(c));
    is_id.then(|| text.to_owned()).ok_or_else(|| {
        Rejected::new(
            format!("{text:?} is not the id of a resource"),
            "name one resource as `crm_mon` shows it",
        )
    })
}

fn hooks(gate: &Gate<'_>) -> String {
    let ticket = quoted(gate.ticket);
    format!(
        r#"# Grants the ticket in the CIB. An rsc_ticket constraint ties the resources to it.
start = {{ pacemaker = {ticket} }}
# A clean stop, before a move, revoke or standby. The site keeps its lease meanwhile.
stop = {{ pacemaker = {ticket}, within = "5m" }}
# The health check: fails once Pacemaker no longer recovers the resources.
status = {{ pacemaker = {ticket}, within = "5s" }}
"#
    )
}

fn level(Gate { ticket, fence_within, options, .. }: &Gate<'_>) -> String {
    let (remark, derived) = options.stop_time.as_ref().map_or_default(|it| {
        (
            " Below 60 s, `health` warns once the timeouts outgrow `stop-time`.",
            format!(r#", stop-time = "{}""#, it.time),
        )
    });
    format!(
        r#"  # A stop that takes longer than `within` ends in a reset.{remark}
  {{ driver = "pacemaker", ticket = {}, within = "{fence_within}"{derived}{} }},
"#,
        quoted(ticket),
        if options.may_be_empty { ", allow-empty = true" } else { "" }
    )
}

fn obstacles(fenced: &FenceConfig, _is_new: bool) -> Vec<String> {
    if !fenced.uses(KIND.flag) {
        return Vec::new();
    }
    let warnings = fenced.warnings(Path::new(DEFAULT_PATH));
    warnings.into_iter().filter(|warning| sitegate_pacemaker::forbids_start(warning)).collect()
}
