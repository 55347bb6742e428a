//! The code that all recipes share: a primary with its standby at the other site, run by `sitegate-replica`.

use std::io;
use std::path::Path;
use std::time::Duration;

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::{PREREQUISITE, parse_data_dir};
use sitegate_backend::drivers::replica::{BuiltIn, Options, PROGRAM};
use sitegate_host::diagnostic::Period;
use sitegate_replica::recipe::{Server, levels};

use super::adoptable::{Adoptable, Expected, LastLease, Service};
use super::kind::{self, Gate, Kind, quoted};
use crate::changes::change::Change;
use crate::changes::errors::Errors;

/// The time limit of the fence of a server that is handed back.
const KILL_WITHIN: Duration = Duration::from_secs(10);

/// The basis of the kinds with a built-in recipe.
pub(super) const RECIPE: Kind = Kind {
    flag: "",
    value_name: "DIRECTORY",
    what: "",
    parse: |text| parse_data_dir(text).map(|path| path.display().to_string()),
    fence_within: |_, _| kind::KILL_WITHIN,
    why_slower: |_| None,
    spans_nodes: false,
    failover_after: Some(Period::from_secs(10)),
    short_outages: "move nothing",
    replicates: true,
    is_adoptable: true,
    terms,
    hooks: |gate| hooks(gate.subject),
    level: |_| String::new(),
    checks,
    preparation: |_| String::new(),
    // One kind reports the obstacles of all recipes.
    obstacles: |_, _| Vec::new(),
    agent: Some(PROGRAM),
    usual_subject: None,
    on_nodes: None,
};

/// The part of an adoption that is the same for every recipe, also for a user's own.
pub(crate) struct Recipes;

impl Adoptable for Recipes {
    fn drivers(&self) -> &'static [&'static str] {
        &["replica"]
    }

    fn forget(&self, fenced: &FenceConfig) -> io::Result<()> {
        try_each(fenced, Server::let_go)
    }

    fn begin_undo(&self, change: &Change, fenced: &FenceConfig, _was_gated: bool) -> io::Result<()> {
        if *change == Change::Plan { self.forget(fenced) } else { Ok(()) }
    }

    fn survey_hand_back(&self, service: &Service<'_>) -> io::Result<Vec<String>> {
        let lacks_verb = of_each(service.fenced, async |server| {
            Vec::from_iter((!server.can_hand_back().await.unwrap_or(false)).then(String::new))
        });
        if lacks_verb.is_empty() {
            Ok(Vec::new())
        } else {
            Err(io::Error::other("its recipe lacks the verb `hand-back`"))
        }
    }

    fn finish_hand_back(&self, service: &Service<'_>, lease: Option<LastLease<'_>>) -> io::Result<()> {
        try_each(service.fenced, async |server| server.hand_back(lease.is_some()).await)
    }

    /// Only the level ends the server of a user's own recipe.
    fn stop(&self, _service: &Service<'_>) -> io::Result<()> {
        Ok(())
    }

    fn fence(&self, fenced: &FenceConfig) -> io::Result<()> {
        fence(fenced, |recipe| BuiltIn::named(recipe).is_none())
    }

    /// A user's own recipe has no verb that tries a write. Its `status` hook is part of every grant's test.
    fn prove(&self, _service: &Service<'_>, _expected: Expected) -> io::Result<()> {
        Ok(())
    }
}

/// Runs the levels of `fenced`, if one has a recipe that is `selected`.
pub(super) fn fence(fenced: &FenceConfig, selected: impl Fn(&str) -> bool) -> io::Result<()> {
    if !levels(fenced).values().any(|(_, options)| selected(&options.recipe)) {
        return Ok(());
    }
    try_each(fenced, async |server| server.kill(KILL_WITHIN).await)
}

/// The levels of `fenced` with this `recipe`, each by its directory.
pub(super) fn levels_of<'f>(fenced: &'f FenceConfig, recipe: &str) -> Vec<(&'f Path, &'f Options)> {
    let all = levels(fenced).into_iter().map(|(directory, (_, options))| (directory, options));
    all.filter(|(_, options)| options.recipe == recipe).collect()
}

/// Whether `fenced` has a recipe that is not built in, so that no adoption knows its needs.
pub(crate) fn has_own_recipe(fenced: &FenceConfig) -> bool {
    levels(fenced).values().any(|(_, options)| BuiltIn::named(&options.recipe).is_none())
}

fn try_each(
    fenced: &FenceConfig,
    work: impl AsyncFn(&Server) -> sitegate_replica::error::Result<()> + Sync,
) -> io::Result<()> {
    let failures =
        of_each(fenced, async |server| Vec::from_iter(work(server).await.err().map(|it| it.to_string())));
    Errors::from_iter(failures.into_iter().map(|why| Err(io::Error::other(why)))).into_result()
}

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

pub(super) fn level(Gate { subject, fence_within, .. }: &Gate<'_>, keys: &str) -> String {
    format!(
        r#"  # Ends a primary, and leaves a standby running. This level also configures the agent (docs/recipes.md, "Settings").
  {{ driver = "replica", directory = {}, {keys}, within = "{fence_within}" }},
"#,
        quoted(subject)
    )
}

pub(super) fn lagging_level(gate: &Gate<'_>, recipe: &str) -> String {
    level(
        gate,
        &format!(
            "recipe = \"{recipe}\", max-lag = \"{}\"",
            gate.options.max_lag.unwrap_or(sitegate_config::MAX_LAG_DEFAULT)
        ),
    )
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
