//! A new ticket's keys in the configuration files, and their summary for the user.

use std::time::Duration;

use sitegate_backend::drivers::kubernetes::{CANARY, is_label};
use sitegate_backend::drivers::reboot;
use sitegate_check::CheckedTicket;
use sitegate_config::MAX_LAG_DEFAULT;
use sitegate_host::clock::length;
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use sitegate_host::few::few;

use super::timers::{HEARTBEATS_LOST, RESET_WITHIN};
use crate::drafts::editable;
use crate::workload::{CURL, Gate, KILL_WITHIN, Kind, Pace, TicketOptions, quoted};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The fewest members that can fail over by themselves.
pub(crate) const MEMBERS_FOR_FAILOVER: usize = 3;

pub(crate) const RUN_IF_ALONE: &str = "\
# While no other site could take over, the holder needs no quorum. If it fails then, run `sitegate attest-dead`.
without-quorum = \"run-if-alone\"\n";

pub(crate) const HEALTH_LISTEN: &str =
    "# Load balancers find the holder here, with GET /tickets/NAME (docs/clients.md).\n";

/// The head of the table `[parent.TICKET]`, after an empty line.
pub(crate) fn header(parent: &str, ticket: &str) -> String {
    let is_bare = ticket.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    format!("\n[{parent}.{}]\n", if is_bare { ticket.to_owned() } else { quoted(ticket) })
}

pub(crate) fn acquire_after(period: Period) -> String {
    format!(
        "# How much longer the other sites wait, while the holder fences. It must cover the whole plan in fenced.toml.\n\
         acquire-after = \"{period}\"\n"
    )
}

/// The keys `with`, `critical` and `after` of `[ticket.TICKET]` in formation.toml.
pub(crate) fn dependencies(TicketOptions { with, is_critical, after, .. }: &TicketOptions) -> String {
    let mut text = String::new();
    if let Some(leader) = with {
        text += &format!(
            "# Held only at the site of that ticket, and with its timers.\nwith = {}\n",
            quoted(leader.as_str())
        );
    }
    if *is_critical {
        text += "# If it stays down, the whole group moves to another site, once.\ncritical = true\n";
    }
    if !after.is_empty() {
        let names = Vec::from_iter(after.iter().map(|name| quoted(name.as_str()))).join(", ");
        text += &format!("# Started only once these tickets have started, at any site.\nafter = [{names}]\n");
    }
    text
}

const WATCHED: &str = "# A standby whose copy is older than this takes over only when forced. It adds the prerequisite \"auto in-sync eq yes\".\n";

/// The lag limit of replication that sitegate only watches. A recipe has its limit in its level.
fn watched(kind: &Kind, gate: &Gate<'_>) -> Option<Period> {
    let found = (gate.options.has_drbd && !gate.is_manual).then_some(MAX_LAG_DEFAULT);
    gate.options.max_lag.or(found).filter(|_| !kind.replicates)
}

/// The key `max-lag` of `[ticket.TICKET]` in formation.toml.
pub(crate) fn max_lag(kind: &Kind, gate: &Gate<'_>) -> String {
    watched(kind, gate).map(|limit| format!("{WATCHED}max-lag = \"{limit}\"\n")).unwrap_or_default()
}

/// The text of the formation.toml `file`, in which `ticket` has the lag limit `limit`.
///
/// # Errors
/// The file is invalid.
pub fn with_max_lag(file: &Source, ticket: &str, limit: Period) -> Result<String, ConfigError> {
    let mut document = editable(file)?;
    let keys = &mut document["ticket"][ticket];
    let is_new = keys.get("max-lag").is_none();
    keys["max-lag"] = toml_edit::value(limit.to_string());
    if let Some(mut key) = keys.as_table_mut().filter(|_| is_new).and_then(|it| it.key_mut("max-lag")) {
        key.leaf_decor_mut().set_prefix(WATCHED);
    }
    Ok(document.to_string())
}

/// The keys `rto` and `rpo` of `[ticket.TICKET]` in formation.toml.
pub(crate) fn objectives(gate: &Gate<'_>) -> String {
    let keys = [("rto", gate.options.rto), ("rpo", gate.options.rpo)];
    keys.into_iter().filter_map(|(key, time)| Some(format!("{key} = \"{}\"\n", time?))).collect()
}

/// The text of the formation.toml `file`, in which `ticket` has these `keys`.
///
/// # Errors
/// The file is invalid.
pub fn with_times(file: &Source, ticket: &str, keys: &[(&str, Period)]) -> Result<String, ConfigError> {
    let mut document = editable(file)?;
    for (key, time) in keys {
        document["ticket"][ticket][key] = toml_edit::value(time.to_string());
    }
    Ok(document.to_string())
}

/// What `max-lag` means for a ticket, as a clause.
#[must_use]
pub fn watched_within(limit: Period) -> String {
    format!(
        "a standby that has been behind for {} takes over only when forced",
        length(limit.get().as_secs() * 1000)
    )
}

/// The key `check` that `--http-check` writes.
pub(crate) fn http_check(url: &str) -> String {
    format!(
        "# The check fails on a status of 400 or more, or without an answer. After a start, it may fail for that start's `within`.\n\
             check = {{ command = [\"{CURL}\", \"-qfsSg\", \"--noproxy\", \"*\", \"-o\", \"/dev/null\", {}], \
             user = \"nobody\", every = \"10s\", within = \"5s\", failures = 3 }}\n",
        quoted(url)
    )
}

/// The keys of `[ticket.TICKET]` in a site's member.toml; may be empty.
pub(crate) fn checks(kind: &Kind, gate: &Gate<'_>) -> String {
    let http = gate.options.http_check.as_deref().map(http_check);
    let delay = "# Before a planned stop, load balancers get this long to notice it.\nstop-delay = \"2s\"\n";
    (kind.checks)(gate) + &http.unwrap_or_default() + if gate.options.has_stop_delay { delay } else { "" }
}

/// The keys of `[resource.TICKET]` in a site's fenced.toml.
pub(crate) fn resource(kind: &Kind, gate: &Gate<'_>) -> String {
    let names = Vec::from_iter(gate.options.accepted.iter().map(|name| quoted(name))).join(", ");
    let accept = (!names.is_empty())
        .then(|| format!("# These findings are intended (docs/standby.md).\naccept = [{names}]\n"));
    accept.unwrap_or_default() + &plan(kind, gate)
}

fn plan(kind: &Kind, gate: &Gate<'_>) -> String {
    let failover = kind.failover_after.filter(|_| !gate.is_manual).map(|after| {
        format!(
            "# Hand the ticket to another site once `status` has found the service down for this long.\n\
             failover-after = \"{after}\"\n"
        )
    });
    let last_level = kind.on_nodes.is_none().then(|| {
        let is_quick = gate.pace == Pace::Quick && !gate.options.is_reset_slow;
        let within = if is_quick { format!(", within = \"{RESET_WITHIN}\"") } else { String::new() };
        format!("  # The last level resets this host, without stopping services or syncing disks.\n  {{ driver = \"reboot\"{within} }},\n")
    });
    format!(
        "{}{}# The plan: when the ticket is lost, these levels are tried in order until one succeeds.\nfence = [\n{}{}]\n",
        (kind.hooks)(gate),
        failover.unwrap_or_default(),
        (kind.level)(gate),
        last_level.unwrap_or_default()
    )
}

/// # Errors
/// Pods cannot carry the name of `ticket`.
pub fn check_label(ticket: &str) -> Result<(), Failure> {
    if is_label(ticket) && ticket != CANARY {
        return Ok(());
    }
    Err(Failure::new(Exit::Usage, format!("pods cannot name the ticket {ticket} in a label"))
        .hint("use letters, digits, `-`, `_` and `.`, with a letter or digit at each end"))
}

/// Describes the ticket's workload and the effect of its timers.
pub(crate) fn described(
    kind: &Kind,
    gate: &Gate<'_>,
    ticket: Option<&CheckedTicket>,
    heartbeat_ms: u64,
    runs_alone: bool,
) -> String {
    let seconds = |ms: u64| ms.div_ceil(1000);
    let in_pods = kind.is_in_pods();
    let timers = match ticket.and_then(|ticket| Some((ticket, ticket.failover_last_ms?))) {
        None => "  Failover  only by an operator\n".to_owned(),
        Some((ticket, failover_ms)) => format!(
            "  Failover  within {} s of losing a site: a lease of {} s, then {} s for fencing\n  \
             Network   outages of up to {} s {}\n  \
             Health    the {} when {} for {} s\n",
            seconds(failover_ms),
            seconds(ticket.expire_ms),
            seconds(ticket.acquire_after_ms),
            ticket.expire_ms.saturating_sub(u64::from(HEARTBEATS_LOST) * heartbeat_ms) / 1000,
            kind.short_outages,
            match gate.options {
                TicketOptions { with: None, .. } => "ticket moves",
                TicketOptions { is_critical: true, .. } => "whole group moves once",
                TicketOptions { .. } => "ticket restarts in place",
            },
            if in_pods { "the site has had no node" } else { "the service has been down" },
            kind.failover_after.map_or(0, |after| after.get().as_secs())
        ),
    };
    let TicketOptions { with, after, http_check, stop_time, .. } = gate.options;
    let failover_ms = ticket.and_then(|it| it.failover_last_ms);
    let slower = |limit: Duration, least: Period, why: Option<String>| {
        let why = why.filter(|_| gate.pace == Pace::Quick && failover_ms.is_some())?;
        Some(format!("Slower    by {} s, {why}", limit.saturating_sub(least.get()).as_secs()))
    };
    let no_sysrq =
        gate.options.is_reset_slow.then(|| "because a site's kernel has no sysrq for its reset".to_owned());
    let remarks: String = [
        slower(gate.fence_within.get(), KILL_WITHIN, (kind.why_slower)(gate).filter(|_| !gate.is_chosen)),
        slower(reboot::DEFAULT_WITHIN, RESET_WITHIN, no_sysrq),
        stop_time.as_ref().map(|it| format!("Timeouts  {}", it.described(gate.fence_within, "--fence-within", failover_ms))),
        http_check.as_ref().map(|url| format!("Check     three failures of {url} in a row, 10 s apart, count as down")),
        with.as_ref().map(|leader| format!("With      it runs only where {leader} has started")),
        (!after.is_empty()).then(|| format!("After     it starts only once {} has started", few(after.iter()))),
        runs_alone.then(|| {
            "Alone     while no other site could take over, the holder needs no quorum; if it fails then, the failover waits for \
             `sitegate attest-dead`"
                .to_owned()
        }),
        (!kind.replicates).then(|| match with {
            _ if let Some(limit) = watched(kind, gate) => format!("Data      {}", watched_within(limit)),
            Some(_) => "Data      the other site gets only what another ticket replicates".to_owned(),
            None => "Data      sitegate does not replicate it: the other site starts with the files that it has".to_owned(),
        }),
    ]
    .into_iter()
    .flatten()
    .flat_map(|remark| ["  ".to_owned(), remark, "\n".to_owned()])
    .collect();
    format!(
        "Ticket {} gates {}{}.\n{timers}  Fencing   if a lost ticket is not fenced within {} s, the last level RESETS THE HOST\n{remarks}",
        gate.ticket,
        if in_pods { "its pods in the namespace " } else { "" },
        gate.subject,
        gate.fence_within.get().as_secs_f64()
    )
}
