//! New timers for a ticket that exists, derived as `create` does.

use std::time::Duration;

use sitegate_backend::drivers::systemd::Systemd;
use sitegate_check::{Checked, check_sources};
use sitegate_config::{FENCED_FILE, FORMATION_FILE};
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use sitegate_protocol::TicketName;
use toml_edit::value;

use super::draft::{Base, period};
use super::limits::Limits;
use crate::drafts::editable;
use crate::fence_needs::{FenceNeeds, Units};
use crate::gate::{ACQUIRE_AFTER_MAX, HEARTBEAT_QUICK, Timers, fitted_for};
use crate::workload::Pace;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The timers that the user asks for. With only `fence_within`, the lease and the other limits stay.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    /// The longest failover.
    pub failover_within: Option<Period>,
    /// Whether the group gets the timers of a new one.
    pub has_defaults: bool,
    /// The limit of the ticket's first level.
    pub fence_within: Option<Period>,
}

/// The new timers of a group, before they are applied.
pub struct Retimed {
    /// formation.toml with them.
    pub formation: String,
    /// The change of each site's plans.
    pub limits: Limits,
    /// Whether the new plans fit the old timers. Otherwise the old plans fit the new ones.
    pub are_plans_first: bool,
    /// The result in words.
    pub summary: String,
}

impl Base<'_> {
    /// The `wanted` timers for the group of `ticket`. `ask` finds what the sites need.
    ///
    /// # Errors
    /// The ticket is unknown or manual, or the time is too short for its plans.
    pub fn retime(
        &self,
        ticket: &TicketName,
        wanted: Wanted,
        ask: impl FnOnce(&Units) -> FenceNeeds,
    ) -> Result<Retimed, Failure> {
        let dependencies = &self.formation.dependencies;
        let group =
            Vec::from_iter(dependencies.with_followers(dependencies.head(ticket)).map(TicketName::as_str));
        let old = check_sources(self.file, None, Some(&self.fenced))?;
        if !old.tickets.iter().any(|it| it.name == ticket.as_str() && it.failover_last_ms.is_some()) {
            let text = format!("there is no ticket {ticket} that fails over after a time");
            return Err(Failure::new(Exit::Refused, text).hint("`sitegate status --all` lists the tickets"));
        }
        let resources = crate::fenced_file::resources(&self.fenced, |name| group.contains(&name))?.resources;
        let first = |name| resources.get(name).and_then(|it| it.plan.levels.first());
        let is_single = first(ticket)
            .is_some_and(|it| it.parts().len() == 1 && !it.driver.descriptor().restarts_machine());
        if wanted.fence_within.is_some() && !is_single {
            let text = format!("the plan of {ticket} does not begin with a single level that could fail");
            return Err(Failure::new(Exit::Refused, text)
                .hint("edit fenced.toml at each site; see docs/operations.md"));
        }
        let units = resources.keys().filter_map(|name| {
            let Systemd { unit, kill_is_enough } = first(name)?.driver.settings()?;
            Some((
                name.to_string(),
                (unit.to_string(), kill_is_enough.iter().map(ToString::to_string).collect()),
            ))
        });
        // The lease of a site with several nodes must outlast a move of the active one.
        let spans_nodes = resources.values().any(|it| it.plan.spans_cluster() || it.plan.waits_for_nodes());
        let is_quick = wanted.failover_within.is_some() || wanted.has_defaults && !spans_nodes;
        let limits = Limits {
            tickets: group.iter().map(|it| (*it).to_owned()).collect(),
            needs: is_quick.then(|| ask(&units.collect())),
            caps_clusters: wanted.has_defaults,
            chosen: wanted.fence_within.map(|within| (ticket.to_string(), within.to_string())),
        };
        let pace = if spans_nodes { Pace::Relaxed } else { Pace::Quick };
        let kept = Timers { pace, expire: period(self.formation.tickets[ticket].expire) };
        let usual = if is_quick { Timers::riding_out(HEARTBEAT_QUICK) } else { kept };
        let subjects = group.iter().map(|name| (*name, *name)).collect();
        let draft = |timers| self.with_new_timers(&group, &limits, timers);
        Ok(fitted_for(wanted.failover_within, &subjects, usual, draft)?.0)
    }

    /// `group` begins with its head.
    fn with_new_timers(
        &self,
        group: &[&str],
        limits: &Limits,
        timers: Timers,
    ) -> Result<(Retimed, Checked), ConfigError> {
        let fenced = Source::new(FENCED_FILE, limits.applied(&self.fenced)?);
        let formation = |acquire_after: Period| {
            let mut document = editable(self.file)?;
            // Other tickets may need the present heartbeat, so it never gets slower.
            let is_needed = |it: &Duration| *it < self.formation.heartbeat && limits.needs.is_some();
            if let Some(heartbeat) = timers.heartbeat().filter(is_needed) {
                document["heartbeat"] = value(period(heartbeat).to_string());
            }
            for name in group {
                let table = &mut document["ticket"][name];
                for (key, period) in [("expire", timers.expire), ("acquire-after", acquire_after)] {
                    // A follower may repeat its leader's value.
                    if *name == group[0] || table.get(key).is_some() {
                        table[key] = value(period.to_string());
                    }
                }
            }
            let text = document.to_string();
            check_sources(&Source::new(FORMATION_FILE, &*text), None, Some(&fenced))
                .map(|checked| (text, checked))
        };
        let of_group = |checked: &Checked, get: fn(&sitegate_check::CheckedTicket) -> Option<u64>| {
            checked
                .tickets
                .iter()
                .filter(|it| group.contains(&it.name.as_str()))
                .filter_map(get)
                .max()
                .unwrap_or_default()
        };
        let least_ms =
            of_group(&formation(ACQUIRE_AFTER_MAX)?.1, |it| Some(it.fencing.as_ref()?.acquire_after_min_ms));
        let acquire_after = timers.acquire_after(least_ms);
        let (formation, checked) = formation(acquire_after)?;
        let summary = format!(
            "{} within {} s of losing a site: a lease of {} s, then {} s for fencing",
            if group.len() == 1 {
                format!("{} fails over", group[0])
            } else {
                format!("{} and its followers fail over", group[0])
            },
            of_group(&checked, |it| it.failover_last_ms).div_ceil(1000),
            timers.expire.get().as_secs(),
            acquire_after.get().as_millis().div_ceil(1000)
        );
        let head = self.formation.tickets.iter().find(|(name, _)| name.as_str() == group[0]);
        let are_plans_first = head.is_some_and(|(_, old)| acquire_after.get() <= old.acquire_after);
        Ok((Retimed { formation, limits: limits.clone(), are_plans_first, summary }, checked))
    }
}
