//! `--patroni`: a Patroni cluster at each site, of which one is the primary cluster. Each site is a seat with
//! nodes.

use sitegate_backend::drivers::postgres::PREREQUISITE;
use sitegate_config::MemberName;
use sitegate_host::diagnostic::{Period, Rejected};

use super::kind::{Gate, Kind, quoted};
use super::seat;

const PROGRAM: &str = "/usr/sbin/sitegate-patroni";
pub(crate) const SETTINGS_FILE: &str = "patroni.conf";
/// The default lease. A primary that is cut off takes writes for this long, and a failover loses them.
pub(crate) const EXPIRE: Period = Period::from_secs(20);

pub(crate) const KIND: Kind = Kind {
    flag: "patroni",
    value_name: "FILE",
    what: "a Patroni cluster, by its configuration file",
    parse,
    fence_within: |_, _| Period::from_secs(5),
    why_slower: |_| None,
    spans_nodes: true,
    // Patroni's own failover comes first, and takes its `ttl` of 30 s.
    failover_after: Some(Period::from_secs(60)),
    short_outages: "change nothing",
    replicates: true,
    is_adoptable: false,
    terms: || {
        format!(
            "# Only a standby cluster that was last seen within `max-lag` takes over by itself.\nprerequisites = [{}]\n",
            quoted(PREREQUISITE)
        )
    },
    hooks,
    level: |gate| seat::level(gate, 1),
    checks: |_| {
        format!(
            "# The site takes the ticket only while it has a standby leader.\n{}",
            hook("before-acquire", "ready", "10s")
        )
    },
    preparation: |_| {
        format!(
            "list the database hosts in {SETTINGS_FILE}, and install it and the nodes' files as in docs/clusters.md"
        )
    },
    obstacles: |_, _| Vec::new(),
    agent: None,
    usual_subject: None,
    on_nodes: Some(on_nodes),
};

/// Validates the path, which becomes a value in an INI file.
fn parse(text: &str) -> Result<String, Rejected> {
    if text.starts_with('/') && !text.chars().any(|c| c.is_whitespace() || c.is_control()) {
        return Ok(text.to_owned());
    }
    Err(Rejected::new(
        "Patroni's file needs an absolute path without spaces",
        "write it as in /etc/patroni/config.yml",
    ))
}

fn command(action: &str) -> String {
    format!("[\"{PROGRAM}\", \"{action}\"]")
}

fn hook(key: &str, action: &str, within: &str) -> String {
    format!("{key} = {{ command = {}, within = \"{within}\" }}\n", command(action))
}

fn hooks(_: &Gate<'_>) -> String {
    format!(
        r#"# Waits until the nodes have promoted the cluster.
{}# After the nodes have demoted it, records where the WAL ends. The next site must have all of it.
{}# The health check at the holder. It also publishes the roles and the lag.
{}then = [{{ start = {{ nodes = true, within = "30s" }}, stop = {{ nodes = true, within = "6m" }}, status = {{ nodes = true, within = "5s" }} }}]
"#,
        hook("start", "seat-start", "5m"),
        hook("stop", "seat-stop", "30s"),
        hook("status", "seat-status", "20s")
    )
}

fn on_nodes(gate: &Gate<'_>) -> String {
    format!(
        r#"# Lets Patroni promote this node.
{}# Before a move, revoke or standby, the primary makes its cluster a standby cluster.
{}# At the holder, the standby leader promotes the cluster. Elsewhere, it finds a primary that runs without the ticket.
{}fence = [
  # Kills Patroni and then PostgreSQL. It needs no etcd.
  {{ driver = "command", command = {}, check = {}, within = "{}" }},
  # The last level resets this node, without stopping services or syncing disks.
  {{ driver = "reboot" }},
]
"#,
        hook("start", "start", "1m"),
        hook("stop", "stop", "5m"),
        hook("status", "status", "1m"),
        command("fence"),
        command("check"),
        gate.fence_within
    )
}

/// The nodes' fenced.toml, around the ticket's table.
pub(crate) fn nodes_fenced_toml(resource: &str) -> String {
    format!(
        "# /etc/sitegate/fenced.toml on each database host. After a change, run `sitegate bundle`, and unpack the archive again.\n{resource}"
    )
}

/// The nodes' deputy.toml. `addresses` is the site's list, as in formation.toml.
pub(crate) fn deputy_toml(site: &MemberName, addresses: &str) -> String {
    format!(
        "# /etc/sitegate/deputy.toml: how each database host finds the seat (docs/nodes.md).\nseat = [{addresses}]\n\n{}",
        seat::deputy_tls(site)
    )
}

/// The settings of [`PROGRAM`]. Each member comes with an address, and with whether it is a site.
pub(crate) fn settings<'m>(
    gate: &Gate<'_>,
    members: impl Iterator<Item = (&'m MemberName, String, bool)>,
) -> String {
    let mut hosts = String::new();
    let mut addresses = String::new();
    for (name, address, is_site) in members {
        hosts.extend(is_site.then(|| format!("{name} =\n")));
        addresses += &format!("{name} = {address}\n");
    }
    format!(
        r"# /etc/sitegate/{SETTINGS_FILE} on the seats and the database hosts. docs/clusters.md lists every key.

# The database hosts of each site, with spaces between them.
[hosts]
{hosts}
[patroni]
ticket = {}
config = {}
# A standby cluster that lags by more does not take over.
max-lag = 16MB

# Whom the nodes ask for the holder.
[members]
{addresses}",
        gate.ticket, gate.subject
    )
}
