//! What the formation must say about a ticket that gates PostgreSQL. The host's server is checked by `sitegate_postgres::check`.

use std::collections::BTreeMap;

use sitegate_backend::Driver;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::postgres::{PREREQUISITE, PROGRAM, Postgres};
use sitegate_config::{Formation, Local};
use sitegate_protocol::{Asked, Comparison};

use crate::checked::Checked;

pub(crate) fn check(
    formation: &Formation,
    local: Option<&Local>,
    fence: &FenceConfig,
    checked: &mut Checked,
) {
    let mut tickets_of = BTreeMap::new();
    for (name, resource) in &fence.resources {
        let used: Vec<&Postgres> = resource.drivers().filter_map(Driver::settings).collect();
        let (Some(first), Some(terms)) = (used.first(), formation.tickets.get(name)) else { continue };
        let mut problem = |text: &str| checked.problems.push(format!("ticket {name}: {text}"));
        if used.iter().any(|other| other.data_dir != first.data_dir) {
            problem("its hooks and levels name several data directories; give each database its own ticket");
        }
        if used.iter().all(|settings| settings.options.is_none()) {
            problem("its plan has no `postgres` level, which also configures the agent; add one");
        }
        if let Some(other) = tickets_of.insert(&first.data_dir, name) {
            problem(&format!("{} also belongs to ticket {other}", first.data_dir.display()));
        }
        if terms.manual.is_some() {
            problem(
                "PostgreSQL needs a leased ticket, and so a quorum that outlives one site; add an arbitrator",
            );
            continue;
        }
        if formation.sites().filter(|site| !terms.never.contains(&site.name)).count() != 2 {
            problem("PostgreSQL needs exactly two sites; list any others in the ticket's `never`");
        }
        let about_sync: Vec<_> = terms.prerequisites.iter().filter(|asked| asked.name == "in-sync").collect();
        let is_right = |asked: &&sitegate_protocol::Prerequisite| {
            (asked.asked, asked.comparison, &*asked.value, asked.max_age)
                == (Asked::Takeover, Comparison::Equal, "yes", None)
        };
        if about_sync.is_empty() || !about_sync.iter().all(is_right) {
            problem(&format!(
                "PostgreSQL needs the prerequisite \"{PREREQUISITE}\", and no other on `in-sync`: with `always`, a healthy primary can give up"
            ));
        }
        if local
            .is_some_and(|local| local.tickets.get(name).is_none_or(|ticket| ticket.before_acquire.is_none()))
        {
            checked.warnings.push(format!(
                "ticket {name}: without the `before-acquire` check `{PROGRAM} ready`, a move to a dead standby interrupts the primary"
            ));
        }
    }
}
