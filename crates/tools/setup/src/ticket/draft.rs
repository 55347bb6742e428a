//! A new ticket for a running formation: its tables, and the timers that follow from them.

use std::time::Duration;

use sitegate_check::{Checked, CheckedTicket, check_sources};
use sitegate_config::{FENCED_FILE, FORMATION_FILE, Formation, WithoutQuorum};
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use sitegate_protocol::TicketName;
use toml_edit::{Item, value};

use super::edit::{Tables, with, without};
use crate::drafts::editable;
use crate::gate::tables::{self, MEMBERS_FOR_FAILOVER, RUN_IF_ALONE};
use crate::gate::{ACQUIRE_AFTER_MAX, Timers, TimingArgs, fitted, invalid};
use crate::workload::{Pace, Workload};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The configuration of a new ticket, before it is applied.
pub struct Draft {
    /// formation.toml with the ticket.
    pub formation: String,
    /// The ticket's tables for each site.
    pub tables: Tables,
    /// The ticket's workload and failover time, in words.
    pub summary: String,
}

/// The formation that the ticket is added to.
pub struct Base<'a> {
    /// The formation.toml in force.
    pub file: &'a Source,
    /// The parsed contents of `file`.
    pub formation: &'a Formation,
    /// The fenced.toml of any site. Its settings and other plans count towards the fencing time.
    pub fenced: Source,
    /// Whether every member is known to read `without-quorum`.
    pub may_run_alone: bool,
}

impl Base<'_> {
    /// A ticket that the formation has already keeps its timers.
    pub fn draft(
        &self,
        ticket: &TicketName,
        workload: &Workload,
        timing: &TimingArgs,
    ) -> Result<Draft, Failure> {
        let drafted = |timers| self.with_timers(ticket, workload, timing, timers);
        let leader = self.first_leader(workload).and_then(|leader| self.formation.tickets.get(leader));
        let (mut draft, _) = match leader.filter(|_| !has_target(timing)) {
            Some(leader) => {
                let pace = if workload.kind.spans_nodes { Pace::Relaxed } else { Pace::Quick };
                drafted(Timers { pace, expire: period(leader.expire) }).map_err(|error| invalid(&error))?
            }
            None => fitted(timing, &[(ticket, workload)].into(), self.formation.heartbeat, drafted)?,
        };
        if self.formation.tickets.contains_key(ticket) {
            let asked = &workload.options;
            let present = self.formation.dependencies.needs(ticket);
            if asked.with.as_ref().is_some_and(|leader| present.with.as_ref() != Some(leader))
                || asked.after.iter().any(|earlier| !present.after.contains(earlier))
            {
                return Err(Failure::new(
                    Exit::Refused,
                    format!("{ticket} exists, and depends on other tickets"),
                )
                .hint("change `with` and `after` with `sitegate config apply`"));
            }
            draft.formation = self.file.text().to_owned();
            draft.summary = String::new();
        }
        Ok(draft)
    }

    /// The ticket whose timers the new one shares.
    fn first_leader<'w>(&'w self, workload: &'w Workload) -> Option<&'w TicketName> {
        let leader = workload.options.with.as_ref()?;
        Some(self.formation.dependencies.leaders(leader).last().unwrap_or(leader))
    }

    fn with_timers(
        &self,
        ticket: &TicketName,
        workload: &Workload,
        timing: &TimingArgs,
        timers: Timers,
    ) -> Result<(Draft, Checked), ConfigError> {
        let name = ticket.as_str();
        let kind = workload.kind;
        let document = editable(self.file)?;
        let default = |key| document.get("ticket-defaults").and_then(|defaults| defaults.get(key));
        let is_manual = self.formation.members.len() < MEMBERS_FOR_FAILOVER
            || default("manual").and_then(Item::as_bool) == Some(true);
        let gate = workload.gate(name, timing.fence_within, timers.pace, is_manual);
        let resource = tables::resource(kind, &gate);
        // A repeated command may find the tables in place, and must give the same result.
        let replaced = |file: &Source, parent, keys: &str| {
            with(&Source::new(file.file(), without(file, parent, name)?), parent, name, keys)
        };
        let fenced = Source::new(FENCED_FILE, replaced(&self.fenced, "resource", &resource)?);
        let leader = self.first_leader(workload);
        let adds_alone = self.may_run_alone
            && leader.is_none()
            && !kind.spans_nodes
            && default("without-quorum").is_none();
        let formation = |acquire_after| {
            let own = format!("expire = \"{}\"\n{}", timers.expire, tables::acquire_after(acquire_after));
            let leased = [
                if leader.is_none() { &own } else { "" },
                if adds_alone { RUN_IF_ALONE } else { "" },
                &(kind.terms)(),
            ];
            let keys = if is_manual { "manual = true\n".to_owned() } else { leased.concat() };
            let keys = keys
                + &tables::dependencies(gate.options)
                + &tables::max_lag(kind, &gate)
                + &tables::objectives(&gate);
            let mut text = replaced(self.file, "ticket", &keys)?;
            if let Some(leader) = leader.filter(|_| !is_manual) {
                text = self.with_shared_timers(
                    &text,
                    leader,
                    has_target(timing).then_some(timers.expire),
                    acquire_after,
                )?;
            }
            check_sources(&Source::new(FORMATION_FILE, &*text), None, Some(&fenced))
                .map(|checked| (text, checked))
        };
        let (_, measured) = formation(ACQUIRE_AFTER_MAX)?;
        let least_ms = checked_ticket(&measured, name).and_then(|it| it.fencing.as_ref());
        let (formation, checked) =
            formation(timers.acquire_after(least_ms.map_or(0, |it| it.acquire_after_min_ms)))?;
        let terms = Formation::parse_candidate(&Source::new(FORMATION_FILE, &*formation))?.tickets;
        let runs_alone = !is_manual && terms[ticket].without_quorum != WithoutQuorum::Stop;
        let mut summary =
            tables::described(kind, &gate, checked_ticket(&checked, name), checked.heartbeat_ms, runs_alone);
        if let Some(leader) = leader {
            summary += &self.effect_on(leader.as_str(), &checked)?;
        }
        let tables = Tables {
            subject: workload.subject.clone(),
            resource,
            checks: tables::checks(kind, &gate),
            on_nodes: kind.on_nodes.map(|keys| keys(&gate)),
            http_check: gate.options.http_check.clone(),
            health_listen: None,
        };
        Ok((Draft { formation, tables, summary }, checked))
    }

    /// `text` with an `acquire-after` of at least `needed` for `leader` and its followers, and with their new
    /// lease if there is one.
    fn with_shared_timers(
        &self,
        text: &str,
        leader: &TicketName,
        expire: Option<Period>,
        needed: Period,
    ) -> Result<String, ConfigError> {
        // The check reports a leader that is unknown.
        let Some(terms) = self.formation.tickets.get(leader) else { return Ok(text.to_owned()) };
        let mut document = editable(&Source::new(FORMATION_FILE, text))?;
        let longer = Some(needed).filter(|needed| needed.get() > terms.acquire_after);
        for name in self.formation.dependencies.with_followers(leader) {
            let table = &mut document["ticket"][name.as_str()];
            for (key, period) in [("expire", expire), ("acquire-after", longer)] {
                // A follower may repeat its leader's value.
                if let Some(period) = period.filter(|_| name == leader || table.get(key).is_some()) {
                    table[key] = value(period.to_string());
                }
            }
        }
        Ok(document.to_string())
    }

    /// The line of the summary for a `leader` whose failover time changes.
    fn effect_on(&self, leader: &str, new: &Checked) -> Result<String, ConfigError> {
        let seconds = |checked| Some(checked_ticket(checked, leader)?.failover_last_ms?.div_ceil(1000));
        let old = check_sources(self.file, None, None)?;
        Ok(match seconds(&old).zip(seconds(new)).filter(|(old, new)| old != new) {
            Some((old, new)) => format!(
                "{leader} shares these timers, so it fails over within {new} s instead of {old} s. --failover-within sets the time for both.\n"
            ),
            None => String::new(),
        })
    }
}

fn has_target(timing: &TimingArgs) -> bool {
    timing.failover_within.is_some() || timing.expire.is_some()
}

fn checked_ticket<'c>(checked: &'c Checked, name: &str) -> Option<&'c CheckedTicket> {
    checked.tickets.iter().find(|ticket| ticket.name == name)
}

pub(super) fn period(length: Duration) -> Period {
    Period::from_millis(u64::try_from(length.as_millis()).unwrap_or(u64::MAX))
}
