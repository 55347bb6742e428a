//! One notification when an incident begins, and one when it ends (docs/monitoring.md, "One message per incident").

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use sitegate_api::{Cause, Event, EventKind, Impact, Problem, ProblemId, Severity};
use sitegate_host::clock::length;

use super::problems::key;
use super::time;

/// How long a critical incident waits for its cause to be found, in ms.
const CRITICAL_AFTER_MS: u64 = 1000;
/// The same for a warning. One that ends sooner is not announced.
const WARNING_AFTER_MS: u64 = 10_000;
/// How long an incident outlasts its last problem, in ms: a recovery passes through several.
const LINGER_MS: u64 = 10_000;
/// After so long as a warning, in ms, an incident is announced again if it becomes critical.
const CALM_AFTER_MS: u64 = 30_000;
/// How long problems count as the aftermath of a cause that has ended, in ms. Then they are incidents of their own.
const AFTERMATH_MS: u64 = 300_000;

/// The open incidents, oldest first. Call [`Alarms::update`] after each change of the problems, and regularly while any is open.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Alarms(Vec<Alarm>);

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Alarm {
    /// The cause in the last announcement, or else the current one.
    cause: Problem,
    /// The occurrences of its latest problems.
    occurrences: BTreeSet<String>,
    /// The tickets that its problems have named.
    tickets: BTreeSet<String>,
    announced: Option<Announced>,
    began_ms: u64,
    /// When it last had its cause, and when it last had any problem.
    cause_seen_ms: u64,
    seen_ms: u64,
    /// Since when it has been critical without an announcement of that.
    critical_since_ms: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Announced {
    /// The end of all its events' ids.
    key: String,
    /// The id of the last event.
    id: String,
    /// When it was last critical, if that has been announced.
    critical_ms: Option<u64>,
}

impl Alarms {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The id of the announcement that has told people of the current outage.
    pub(crate) fn outage(&self) -> Option<&String> {
        self.0
            .iter()
            .filter_map(|it| it.announced.as_ref())
            .find(|it| it.critical_ms.is_some())
            .map(|it| &it.id)
    }

    /// Takes the current problems, and returns the events that are due.
    pub(crate) fn update(
        &mut self,
        problems: &[Problem],
        impact: Option<&Impact>,
        now_ms: u64,
    ) -> Vec<Event> {
        let mut events = Vec::new();
        for alarm in &mut self.0 {
            if problems.iter().any(|it| alarm.has_cause(it)) {
                alarm.cause_seen_ms = now_ms;
            }
        }
        let is_stale = |it: &mut Alarm| now_ms.saturating_sub(it.cause_seen_ms) >= AFTERMATH_MS;
        events.extend(self.0.extract_if(.., is_stale).filter_map(|it| it.end(it.cause_seen_ms, now_ms)));
        let causes = Cause::all(problems);
        let mut assigned = vec![Vec::new(); self.0.len()];
        for cause in &causes {
            let mut sharing = Vec::from_iter((0..self.0.len()).filter(|index| self.0[*index].shares(cause)));
            sharing.sort_by_key(|index| self.0[*index].announced.is_none());
            let index = sharing
                .first()
                .copied()
                .or_else(|| self.0.iter().position(|it| it.has_aftermath(cause, now_ms)));
            // Incidents that turn out to be one stay open, but only the first is announced again.
            for &other in sharing.iter().skip(1) {
                self.0[other].seen_ms = now_ms;
            }
            let index = index.unwrap_or_else(|| {
                self.0.push(Alarm::new(cause.problem, now_ms));
                assigned.push(Vec::new());
                self.0.len() - 1
            });
            assigned[index].push(cause);
        }
        let mut assigned = assigned.into_iter();
        self.0.retain_mut(|alarm| {
            let causes = assigned.next().unwrap_or_default();
            events.extend(alarm.follow(&causes, impact, now_ms));
            let lingers = alarm.announced.is_some() && now_ms.saturating_sub(alarm.seen_ms) < LINGER_MS;
            let is_open = !causes.is_empty() || lingers;
            events.extend(alarm.end(alarm.seen_ms, now_ms).filter(|_| !is_open));
            is_open
        });
        events
    }
}

impl Alarm {
    fn new(cause: &Problem, now_ms: u64) -> Self {
        Self {
            cause: cause.clone(),
            occurrences: BTreeSet::new(),
            tickets: BTreeSet::new(),
            announced: None,
            began_ms: now_ms,
            cause_seen_ms: now_ms,
            seen_ms: now_ms,
            critical_since_ms: None,
        }
    }

    fn has_cause(&self, problem: &Problem) -> bool {
        problem.occurrence == self.cause.occurrence
            || (problem.id.is_absence() && self.cause.id.is_absence() && problem.member == self.cause.member)
    }

    fn shares(&self, cause: &Cause<'_>) -> bool {
        cause.problems().any(|it| self.has_cause(it) || self.occurrences.contains(&it.occurrence))
    }

    /// Whether `next` is a step of the recovery from this incident, whose own cause has ended.
    fn has_aftermath(&self, next: &Cause<'_>, now_ms: u64) -> bool {
        let Problem { id, member, ticket, .. } = next.problem;
        let is_recovery = matches!(
            id,
            ProblemId::MemberRestarted
                | ProblemId::MemberNotVoting
                | ProblemId::MemberUnreachable
                | ProblemId::TicketNotRunning
                | ProblemId::StartFailed
                | ProblemId::NoFailoverTarget
                | ProblemId::PostgresDegraded
                | ProblemId::ReplicaDegraded
        );
        let is_related = (member.is_some() && *member == self.cause.member)
            || ticket.as_ref().is_some_and(|it| self.tickets.contains(it));
        self.announced.is_some() && self.cause_seen_ms < now_ms && is_recovery && is_related
    }

    /// Takes the incident's current `causes`, the most urgent first. Returns its announcement, if one is due.
    fn follow(&mut self, causes: &[&Cause<'_>], impact: Option<&Impact>, now_ms: u64) -> Option<Event> {
        let first = causes.first()?;
        let problems = || causes.iter().flat_map(|it| it.problems());
        self.seen_ms = now_ms;
        self.occurrences = problems().map(|it| it.occurrence.clone()).collect();
        self.tickets.extend(problems().filter_map(|it| it.ticket.clone()));
        let is_critical = *first.severity() != Severity::Warning;
        let mut is_known = false;
        if let Some(Announced { critical_ms, .. }) = &mut self.announced {
            critical_ms.take_if(|at| !is_critical && now_ms.saturating_sub(*at) >= CALM_AFTER_MS);
            *critical_ms = critical_ms.map(|at| if is_critical { now_ms } else { at });
            is_known = !is_critical || critical_ms.is_some();
        }
        self.critical_since_ms = (is_critical && !is_known).then(|| self.critical_since_ms.unwrap_or(now_ms));
        if is_known {
            return None;
        }
        (self.cause, self.cause_seen_ms) = (first.problem.clone(), now_ms);
        let (since_ms, wait_ms) = self
            .critical_since_ms
            .map_or((self.began_ms, WARNING_AFTER_MS), |since| (since, CRITICAL_AFTER_MS));
        // The difference, so that a clock that is set back delays nothing.
        (now_ms.abs_diff(since_ms) >= wait_ms).then(|| self.announce(first.severity(), impact, now_ms))
    }

    fn announce(&mut self, severity: &Severity, impact: Option<&Impact>, now_ms: u64) -> Event {
        let own = key(&self.cause);
        let key = self.announced.take().map_or_else(|| own.clone(), |it| it.key);
        let id = if key == own {
            format!("{severity}:incident:{key}")
        } else {
            format!("{severity}:incident:{key}:{own}")
        };
        let critical_ms = self.critical_since_ms.take().map(|_| now_ms);
        self.announced = Some(Announced { key, id: id.clone(), critical_ms });
        // The impact is that of all problems, so it would mislead beside a mere warning.
        let Impact { outage, loss, next } =
            impact.filter(|_| critical_ms.is_some()).cloned().unwrap_or_default();
        let clauses = [
            Some(format!("{severity}: {}", self.cause.text)),
            outage,
            loss,
            next.map(|it| format!("next: {it}")),
        ];
        self.cause.severity = severity.clone();
        self.event(
            id,
            EventKind::IncidentBegan,
            Vec::from_iter(clauses.into_iter().flatten()).join("; "),
            now_ms,
        )
    }

    fn end(&self, ended_ms: u64, now_ms: u64) -> Option<Event> {
        let id = format!("resolved:incident:{}", self.announced.as_ref()?.key);
        let text =
            format!("resolved after {}: {}", length(ended_ms.saturating_sub(self.began_ms)), self.cause.text);
        Some(self.event(id, EventKind::IncidentEnded, text, now_ms))
    }

    fn event(&self, id: String, kind: EventKind, text: String, now_ms: u64) -> Event {
        let Problem { ticket, member, .. } = self.cause.clone();
        Event {
            ticket,
            member,
            problem: Some(self.cause.clone()),
            ..Event::new(id, time::format(now_ms), kind, text)
        }
    }
}

#[cfg(test)]
mod tests;
