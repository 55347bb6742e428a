//! Turns symptoms into problems: it waits out their grace, and gives each a start time and an occurrence that
//! do not change.

use std::collections::BTreeMap;
use std::time::Instant;

use sitegate_assess::{ReportedProblem, Scope, Symptom, digest};
use sitegate_protocol::{MemberId, TicketName};

use crate::wire::printable_text;

/// The symptoms of the last assessments.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    tracked: BTreeMap<Key, Tracked>,
    /// How many problems this process has raised.
    raised: u64,
}

/// Id, ticket, member and detail.
type Key = (String, Option<TicketName>, Option<MemberId>, String);

#[derive(Debug)]
struct Tracked {
    symptom: Symptom,
    first_seen: Instant,
    last_seen: Instant,
    started_ms: u64,
    /// The problem's occurrence, which is set once the grace period is over.
    occurrence: Option<u64>,
}

/// One moment on both clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) at: Instant,
    pub(super) unix_ms: u64,
}

impl Tracker {
    /// Takes all current symptoms, and returns all current problems. `life` identifies this process.
    pub(super) fn update(
        &mut self,
        symptoms: impl Iterator<Item = Symptom>,
        now: Moment,
        life: u64,
    ) -> Vec<(ReportedProblem, Scope)> {
        let mut before = std::mem::take(&mut self.tracked);
        for symptom in symptoms {
            let key =
                (symptom.id.to_string(), symptom.ticket.clone(), symptom.member, symptom.detail.clone());
            if self.tracked.contains_key(&key) {
                continue;
            }
            let tracked = match before.remove(&key) {
                Some(tracked) => Tracked { symptom, last_seen: now.at, ..tracked },
                None => Tracked {
                    started_ms: symptom.since_ms.unwrap_or(now.unix_ms),
                    symptom,
                    first_seen: now.at,
                    last_seen: now.at,
                    occurrence: None,
                },
            };
            self.tracked.insert(key, tracked);
        }
        let lingers = |it: &Tracked| it.occurrence.is_some() && now.at - it.last_seen < it.symptom.linger;
        let (lingering, missing): (Vec<_>, Vec<_>) = before.into_iter().partition(|(_, it)| lingers(it));
        self.tracked.extend(lingering);

        for ((id, ticket, member, detail), tracked) in &mut self.tracked {
            if tracked.occurrence.is_none() && now.at - tracked.first_seen >= tracked.symptom.grace {
                self.raised += 1;
                let facts = match tracked.symptom.scope {
                    Scope::Common(facts) => facts,
                    Scope::Reported | Scope::Local => digest(format_args!("{life} {}", self.raised)),
                };
                let ticket = ticket.as_ref().map_or("", TicketName::as_str);
                let member = member.map_or(0, MemberId::get);
                tracked.occurrence = Some(digest(format_args!("{id} {ticket} {member} {detail} {facts}")));
            }
        }
        let problems = self.tracked.values().filter_map(Tracked::problem).collect();
        self.tracked.extend(missing.into_iter().filter(|(_, it)| now.at - it.last_seen < it.symptom.gap));
        problems
    }
}

impl Tracked {
    fn problem(&self) -> Option<(ReportedProblem, Scope)> {
        let problem = ReportedProblem {
            occurrence: self.occurrence?,
            id: self.symptom.id.clone(),
            severity: self.symptom.severity.clone(),
            ticket: self.symptom.ticket.clone(),
            member: self.symptom.member,
            started_ms: self.started_ms,
            is_summary: self.symptom.is_summary,
            text: printable_text(&self.symptom.text),
            handover_after_ms: self.symptom.handover_after_ms,
        };
        Some((problem, self.symptom.scope))
    }
}
