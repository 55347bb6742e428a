//! `--mariadb`, `--files` and `--snapshots`: a primary with its standby at the other site, run by a built-in recipe.

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::{PREREQUISITE, parse_data_dir};
use sitegate_backend::drivers::replica::{self, PROGRAM};
use sitegate_host::diagnostic::Period;
use sitegate_replica::recipe::{Server, levels};

use super::kind::{Gate, Kind, kill_within, quoted};

/// How old an asynchronous copy may be for its site to take over, unless the operator changes it.
const MAX_LAG: Period = Period::from_secs(30);

pub(super) const MARIADB: Kind = Kind {
    flag: "mariadb",
    value_name: "DIRECTORY",
    what: "a MariaDB primary, by its data directory; the other site runs its standby",
    parse: |text| parse_data_dir(text).map(|path| path.display().to_string()),
    fence_within: kill_within,
    spans_nodes: false,
    failover_after: Some(Period::from_secs(10)),
    short_outages: "move nothing, but commits wait while the standby is cut off",
    replicates: true,
    terms,
    hooks: |gate| hooks(gate.subject),
    level: |gate| level(gate, "recipe = \"mariadb\""),
    checks,
    preparation: |_| {
        "prepare MariaDB, and write mariadb.password and mariadb.key to /etc/sitegate, as in docs/mariadb.md"
            .to_owned()
    },
    obstacles,
    agent: Some(PROGRAM),
    usual_subject: Some("/var/lib/mysql"),
    on_nodes: None,
};

pub(crate) const FILES: Kind = Kind {
    flag: "files",
    what: "a directory, which the other site copies with rsync",
    short_outages: "move nothing",
    level: |gate| lagging_level(gate, "files"),
    preparation: |_| {
        "let the sites reach each other with /etc/sitegate/files.key, as in docs/files.md".to_owned()
    },
    // The obstacles of all recipes are reported once, by the kind above.
    obstacles: |_, _| Vec::new(),
    usual_subject: None,
    ..MARIADB
};

pub(crate) const SNAPSHOTS: Kind = Kind {
    flag: replica::SNAPSHOTS,
    what: "a directory on btrfs, whose snapshots the other site fetches",
    level: |gate| lagging_level(gate, replica::SNAPSHOTS),
    preparation: |_| "let the sites reach each other over ssh, as in docs/snapshots.md".to_owned(),
    ..FILES
};

/// The keys of a replicated ticket in formation.toml.
pub fn terms() -> String {
    format!(
        "# Only a standby that is in sync takes over by itself.\nprerequisites = [{}]\n",
        quoted(PREREQUISITE)
    )
}

/// The hooks of a recipe whose data is in `directory`.
pub fn hooks(directory: &str) -> String {
    let directory = quoted(directory);
    format!(
        r#"# Applies all that the standby has received, and promotes it.
start = {{ replica = {directory}, within = "10m" }}
# Demotes the primary once the other site has all writes, before a move, revoke or standby.
stop = {{ replica = {directory}, within = "2m" }}
# The health check at the holder. Elsewhere, it finds a primary that runs without the ticket.
status = {{ replica = {directory}, within = "10s" }}
"#
    )
}

fn level(Gate { subject, fence_within, .. }: &Gate<'_>, keys: &str) -> String {
    format!(
        r#"  # Ends a primary, and leaves a standby running. This level also configures the agent (docs/recipes.md, "Settings").
  {{ driver = "replica", directory = {}, {keys}, within = "{fence_within}" }},
"#,
        quoted(subject)
    )
}

fn lagging_level(gate: &Gate<'_>, recipe: &str) -> String {
    level(gate, &format!("recipe = \"{recipe}\", max-lag = \"{}\"", gate.options.max_lag.unwrap_or(MAX_LAG)))
}

fn checks(gate: &Gate<'_>) -> String {
    format!(
        r#"# The site takes the ticket only if its standby is in sync.
before-acquire = {{ command = ["/usr/sbin/{PROGRAM}", "ready", {}], within = "10s" }}
"#,
        quoted(gate.subject)
    )
}

/// The problems that each recipe's `check` finds on this host.
pub(super) fn obstacles(fenced: &FenceConfig, is_new: bool) -> Vec<String> {
    of_each(fenced, async |server| Vec::from_iter(server.check(is_new).await.err().map(|it| it.to_string())))
}

/// The warnings about each recipe's settings and data.
pub(super) fn advice(fenced: &FenceConfig) -> Vec<String> {
    of_each(fenced, Server::advice)
}

/// The findings of `ask` for each server. Only root can run the verbs.
pub(crate) fn of_each(fenced: &FenceConfig, ask: impl AsyncFn(&Server) -> Vec<String> + Sync) -> Vec<String> {
    let levels = levels(fenced);
    if levels.is_empty() || !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let ask_all = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
        let findings = levels.iter().flat_map(|(directory, (ticket, options))| {
            let found = runtime.block_on(ask(&Server::new(directory, options)));
            found.into_iter().map(move |text| format!("ticket {ticket}: {text}"))
        });
        Some(findings.collect())
    };
    // A separate thread, because the caller may already be inside a runtime.
    let findings = std::thread::scope(|scope| scope.spawn(ask_all).join().ok().flatten());
    findings.unwrap_or_else(|| vec!["the recipes could not be checked".to_owned()])
}
