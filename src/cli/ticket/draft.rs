//! A new ticket for a running formation: its tables, and the timers that follow from them.

use sitegate_check::{Checked, check_sources};
use sitegate_config::{FENCED_FILE, FORMATION_FILE, Formation};
use sitegate_host::diagnostic::{ConfigError, Period, Source};
use sitegate_protocol::TicketName;

use super::edit::{Tables, with, without};
use crate::cli::gate::tables::{self, MEMBERS_FOR_FAILOVER, RUN_IF_ALONE};
use crate::cli::gate::{ACQUIRE_AFTER_MAX, Timers, TimingArgs, fitted};
use crate::drafts::editable;
use crate::terminal::failure::Failure;
use crate::workload::Workload;

pub(super) struct Draft {
    /// formation.toml with the ticket.
    pub(super) formation: String,
    pub(super) tables: Tables,
    /// What it gates and how soon it fails over, in words.
    pub(super) summary: String,
}

/// What the ticket is added to.
pub(super) struct Base<'a> {
    pub(super) file: &'a Source,
    pub(super) formation: &'a Formation,
    /// Of any site: its settings and other plans count towards the time for fencing.
    pub(super) fenced: Source,
}

impl Base<'_> {
    /// A ticket that the formation has already keeps its timers.
    pub(super) fn draft(
        &self,
        ticket: &TicketName,
        workload: &Workload,
        timing: &TimingArgs,
    ) -> Result<Draft, Failure> {
        let drafted = |timers| self.with_timers(ticket, workload, timing.fence_within, timers);
        let (mut draft, _) = fitted(timing, &[(ticket, workload)].into(), drafted)?;
        if self.formation.tickets.contains_key(ticket) {
            (draft.formation, draft.summary) = (self.file.text().to_owned(), String::new());
        }
        Ok(draft)
    }

    fn with_timers(
        &self,
        ticket: &TicketName,
        workload: &Workload,
        fence_within: Option<Period>,
        timers: Timers,
    ) -> Result<(Draft, Checked), ConfigError> {
        let (name, kind, document) = (ticket.as_str(), workload.kind, editable(self.file)?);
        let default = |key| document.get("ticket-defaults").and_then(|defaults| defaults.get(key));
        let is_manual = self.formation.members.len() < MEMBERS_FOR_FAILOVER
            || default("manual").and_then(toml_edit::Item::as_bool) == Some(true);
        let gate = workload.gate(name, fence_within, timers.pace, is_manual);
        let resource = tables::resource(kind, &gate, timers.pace);
        // A repeated command may find the tables, and must come to the same result.
        let replaced = |file: &Source, parent, keys: &str| {
            with(&Source::new(file.file(), without(file, parent, name)?), parent, name, keys)
        };
        let fenced = Source::new(FENCED_FILE, replaced(&self.fenced, "resource", &resource)?);
        let formation = |acquire_after| {
            let alone =
                if kind.spans_nodes || default("without-quorum").is_some() { "" } else { RUN_IF_ALONE };
            let leased = format!(
                "expire = \"{}\"\n{}{alone}{}",
                timers.expire,
                tables::acquire_after(acquire_after),
                (kind.terms)()
            );
            let text = replaced(self.file, "ticket", if is_manual { "manual = true\n" } else { &leased })?;
            check_sources(&Source::new(FORMATION_FILE, &*text), None, Some(&fenced))
                .map(|checked| (text, checked))
        };
        let (_, measured) = formation(ACQUIRE_AFTER_MAX)?;
        let least_ms = measured.tickets.iter().find(|it| it.name == name).and_then(|it| it.fencing.as_ref());
        let (formation, checked) =
            formation(timers.acquire_after(least_ms.map_or(0, |it| it.acquire_after_min_ms)))?;
        let summary = tables::described(
            kind,
            &gate,
            checked.tickets.iter().find(|it| it.name == name),
            checked.heartbeat_ms,
        );
        let (subject, checks, on_nodes) =
            (workload.subject.clone(), (kind.checks)(&gate), kind.on_nodes.map(|keys| keys(&gate)));
        Ok((Draft { formation, tables: Tables { subject, resource, checks, on_nodes }, summary }, checked))
    }
}
