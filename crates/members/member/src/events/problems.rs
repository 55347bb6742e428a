//! Problems that begin or end, as events and as entries of the journal.

use std::collections::BTreeMap;

use sitegate_api::{Event, EventKind, Problem};

use crate::journal::content::Problem as Detail;
use crate::journal::{Content, Draft, Entry};

/// Identifies an occurrence of a problem among all others.
fn key(problem: &Problem) -> String {
    let Problem { id, ticket, member, occurrence, .. } = problem;
    let ticket = ticket.as_deref().unwrap_or_default();
    let member = member.as_deref().unwrap_or_default();
    format!("{id}:{ticket}:{member}:{occurrence}")
}

/// The events that lead from `before` to `now`. A problem whose severity changes begins again, without an
/// end.
pub(super) fn changes(before: &[Problem], now: &[Problem], at: &str) -> Vec<Event> {
    let mut ended: BTreeMap<String, &Problem> =
        before.iter().map(|problem| (key(problem), problem)).collect();
    let is_new =
        |problem: &&Problem| ended.remove(&key(problem)).is_none_or(|old| old.severity != problem.severity);
    let began: Vec<Event> =
        now.iter().filter(is_new).map(|problem| event(problem.clone(), false, at.to_owned())).collect();
    ended.into_values().map(|problem| event(problem.clone(), true, at.to_owned())).chain(began).collect()
}

/// The event that `problem` began, or ended, at `at`.
pub(super) fn event(problem: Problem, has_ended: bool, at: String) -> Event {
    let (kind, state) = match has_ended {
        true => (EventKind::ProblemEnded, "resolved"),
        false => (EventKind::ProblemBegan, problem.severity.as_str()),
    };
    let id = format!("{state}:{}", key(&problem));
    let text = format!("{state}: {}", problem.text);
    let ticket = problem.ticket.clone();
    let member = problem.member.clone();
    Event { ticket, member, problem: Some(problem), ..Event::new(id, at, kind, text) }
}

/// The journal's entry for `event`, if it is about a problem.
pub(crate) fn draft(event: &Event) -> Option<Draft> {
    let Problem { id, severity, ticket, member, started_at, text, runbook, occurrence, caused_by, .. } =
        event.problem.clone()?;
    let id = id.to_string();
    let severity = severity.to_string();
    let detail = Detail { id, occurrence, runbook, severity, started_at, text, caused_by };
    let content = match event.kind {
        EventKind::ProblemEnded => Content::ProblemEnded(detail),
        _ => Content::ProblemBegan(detail),
    };
    Some(Draft { ticket, member, text: event.text.clone(), content })
}

/// The problem of an entry that [`draft`] made.
pub(super) fn read(entry: &Entry, detail: Detail) -> Problem {
    let Detail { id, occurrence, runbook, severity, started_at, text, caused_by } = detail;
    let id = id.as_str().into();
    let severity = severity.as_str().into();
    let ticket = entry.ticket.clone();
    let member = entry.member.clone();
    Problem {
        id,
        severity,
        ticket,
        member,
        started_at,
        text,
        runbook,
        occurrence,
        handover_at: None,
        caused_by,
    }
}

/// A problem of `db` at `member`, whose text and occurrence are its kind.
#[cfg(test)]
pub(super) fn example(kind: &str, member: &str, cause: Option<&Problem>) -> Problem {
    let id = sitegate_api::ProblemId::from(kind);
    Problem {
        severity: id.severity(),
        ticket: (!id.is_absence()).then(|| "db".into()),
        id,
        member: Some(member.into()),
        started_at: String::new(),
        text: kind.into(),
        runbook: String::new(),
        occurrence: kind.into(),
        handover_at: None,
        caused_by: cause.map(|it| it.occurrence.clone()),
    }
}
