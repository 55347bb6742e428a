//! The settings that the formation needs for a ticket that gates a primary with a standby: PostgreSQL, or a
//! recipe.

use std::collections::BTreeMap;
use std::path::Path;

use sitegate_backend::Driver;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::{PREREQUISITE, Postgres};
use sitegate_backend::drivers::replica::Replica;
use sitegate_config::{Formation, Local};
use sitegate_protocol::{Asked, Comparison};

use crate::checked::Checked;

/// A hook or level of a pair.
struct Part<'a> {
    backend: &'static str,
    directory: &'a Path,
    is_level: bool,
}

impl<'a> Part<'a> {
    fn of(driver: &'a Driver) -> Option<Self> {
        let postgres = driver.settings::<Postgres>().map(|it| (&it.data_dir, it.options.is_some()));
        let replica = driver.settings::<Replica>().map(|it| (&it.directory, it.options.is_some()));
        let (directory, is_level) = postgres.or(replica)?;
        Some(Self { backend: driver.descriptor().name, directory, is_level })
    }
}

pub(crate) fn check(
    formation: &Formation,
    local: Option<&Local>,
    fence: &FenceConfig,
    checked: &mut Checked,
) {
    for (name, hooks) in local.iter().flat_map(|local| &local.tickets) {
        if hooks.in_sync.is_some() && formation.tickets.get(name).is_some_and(|it| it.max_lag.is_none()) {
            checked.warnings.push(format!(
                "ticket {name}: `in-sync` does not run without `max-lag`; run `sitegate ticket set {name} --max-lag 30s`"
            ));
        }
    }
    let mut tickets_of = BTreeMap::new();
    for (name, resource) in &fence.resources {
        let used: Vec<Part<'_>> = resource.drivers().filter_map(Part::of).collect();
        let (Some(first), Some(terms)) = (used.first(), formation.tickets.get(name)) else { continue };
        let mut problem = |text: &str| checked.problems.push(format!("ticket {name}: {text}"));
        let backend = first.backend;
        let product = if backend == "postgres" { "PostgreSQL" } else { "a recipe" };
        if used.iter().any(|other| (other.backend, other.directory) != (backend, first.directory)) {
            problem("its hooks and levels name several data directories; give each database its own ticket");
        }
        if !used.iter().any(|part| part.is_level) {
            problem(&format!("its plan has no `{backend}` level, which also configures the agent; add one"));
        }
        if let Some(other) = tickets_of.insert(first.directory, name) {
            problem(&format!("{} also belongs to ticket {other}", first.directory.display()));
        }
        if terms.max_lag.is_some() {
            problem(&format!(
                "{product} has its `max-lag` in its level in fenced.toml; remove it from formation.toml"
            ));
            continue;
        }
        if terms.manual.is_some() {
            problem(&format!(
                "{product} needs a leased ticket, and so a quorum that outlives one site; add an arbitrator"
            ));
            continue;
        }
        if formation.sites().filter(|site| !terms.never.contains(&site.name)).count() != 2 {
            problem(&format!("{product} needs exactly two sites; list any others in the ticket's `never`"));
        }
        let about_sync: Vec<_> = terms.prerequisites.iter().filter(|asked| asked.name == "in-sync").collect();
        let is_right = |asked: &&sitegate_protocol::Prerequisite| {
            (asked.asked, asked.comparison, &*asked.value, asked.max_age)
                == (Asked::Takeover, Comparison::Equal, "yes", None)
        };
        if about_sync.is_empty() || !about_sync.iter().all(is_right) {
            problem(&format!(
                "{product} needs the prerequisite \"{PREREQUISITE}\", and no other on `in-sync`: with `always`, a healthy primary can give up"
            ));
        }
        if local
            .is_some_and(|local| local.tickets.get(name).is_none_or(|ticket| ticket.before_acquire.is_none()))
        {
            checked.warnings.push(format!(
                "ticket {name}: without the `before-acquire` check `sitegate-{backend} ready`, a move to a dead standby interrupts the primary"
            ));
        }
    }
}
