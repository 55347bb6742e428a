//! New timers for a ticket that exists, derived from a failover time as `create` does.

use sitegate_check::{Checked, check_sources};
use sitegate_config::{FENCED_FILE, FORMATION_FILE};
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use sitegate_protocol::TicketName;
use toml_edit::value;

use super::draft::Base;
use super::limits::Limits;
use crate::drafts::editable;
use crate::gate::{ACQUIRE_AFTER_MAX, Timers, TimingArgs, fitted_for};
use crate::workload::Pace;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The new timers of a group, before they are applied.
pub struct Retimed {
    /// formation.toml with them.
    pub formation: String,
    /// The change of each site's plans.
    pub limits: Limits,
    /// The result in words.
    pub summary: String,
}

impl Base<'_> {
    /// The timers with which the group of `ticket` fails over `within` that time.
    ///
    /// # Errors
    /// The ticket is unknown or manual, or the time is too short for its plans.
    pub fn retime(&self, ticket: &TicketName, within: Period) -> Result<Retimed, Failure> {
        let dependencies = &self.formation.dependencies;
        let head = dependencies.head(ticket);
        let group = Vec::from_iter(dependencies.with_followers(head).map(TicketName::as_str));
        let old = check_sources(self.file, None, Some(&self.fenced))?;
        if !old.tickets.iter().any(|it| it.name == ticket.as_str() && it.failover_last_ms.is_some()) {
            let text = format!("there is no ticket {ticket} that fails over after a time");
            return Err(Failure::new(Exit::Refused, text).hint("`sitegate status --all` lists the tickets"));
        }
        let args = TimingArgs { failover_within: Some(within), expire: None, fence_within: None };
        let subjects = group.iter().map(|name| (*name, *name)).collect();
        let (retimed, _) = fitted_for(&args, &subjects, false, |timers| {
            self.with_new_timers(&group, old.heartbeat_ms, timers)
        })?;
        Ok(retimed)
    }

    /// `group` begins with its head.
    fn with_new_timers(
        &self,
        group: &[&str],
        heartbeat_ms: u64,
        timers: Timers,
    ) -> Result<(Retimed, Checked), ConfigError> {
        let limits = Limits {
            tickets: group.iter().map(|it| (*it).to_owned()).collect(),
            is_tight: timers.pace == Pace::Tight,
        };
        let fenced = Source::new(FENCED_FILE, limits.applied(&self.fenced)?);
        let formation = |acquire_after: Period| {
            let mut document = editable(self.file)?;
            // Other tickets may need the present heartbeat, so it never gets slower.
            if let Some(ms) = timers.heartbeat_ms().filter(|ms| *ms < heartbeat_ms) {
                document["heartbeat"] = value(format!("{ms}ms"));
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
            acquire_after.get().as_secs()
        );
        Ok((Retimed { formation, limits, summary }, checked))
    }
}
