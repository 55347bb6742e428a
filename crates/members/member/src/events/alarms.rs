//! One notification when an incident begins, and one when it ends (docs/monitoring.md, "One message per incident").

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize};
use sitegate_api::{Cause, Event, EventKind, Impact, Problem, ProblemId, Severity};
use sitegate_host::clock::length;

use super::problems::key;
use super::time;

/// How long a critical incident waits for its cause to be found, in ms.
const CRITICAL_AFTER_MS: u64 = 1000;
/// How long a warning waits for its cause to be found, in ms. A warning that ends sooner is not announced.
const WARNING_AFTER_MS: u64 = 10_000;
/// How long an incident outlasts its last problem, in ms: a recovery passes through several.
const LINGER_MS: u64 = 10_000;
/// An incident that has been less severe for this long, in ms, is announced again if it gets worse.
const CALM_AFTER_MS: u64 = 30_000;
/// How long problems count as the aftermath of a cause that has ended, in ms. Then they are incidents of their own.
const AFTERMATH_MS: u64 = 300_000;
/// How long a member may take to run its tickets again after a restart, in ms, until that is an outage.
const RESUMES_WITHIN_MS: u64 = 8000;
/// How many ids an incident remembers.
const IDS_MAX: usize = 16;

/// The open incidents, oldest first. Call [`Alarms::update`] after each change of the problems, and regularly while any is open.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Alarms(#[serde(deserialize_with = "load")] Vec<Alarm>);

/// Drops the incidents that only other members have announced. Such an incident ends without an event, so its end is not
/// saved. A new page under its id would never be resolved, because receivers have seen the end already.
fn load<'de, D: Deserializer<'de>>(saved: D) -> Result<Vec<Alarm>, D::Error> {
    let mut alarms = Vec::<Alarm>::deserialize(saved)?;
    alarms.retain(|alarm| alarm.announced.as_ref().is_none_or(|it| !it.id.is_empty()));
    Ok(alarms)
}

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
    /// When the incident last had its cause, and when it last had any problem.
    cause_seen_ms: u64,
    seen_ms: u64,
    /// Since when the incident has been critical without that being announced.
    critical_since_ms: Option<u64>,
    /// Since when the incident has left no failover target without that being announced.
    #[serde(default)]
    unprotected_since_ms: Option<u64>,
    /// Whether its cause was last seen before the member that reports it went away.
    #[serde(default)]
    is_unobserved: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Announced {
    /// The suffix of the ids of the incident's events.
    key: String,
    /// The id of the last event; empty if only other members have sent one.
    id: String,
    /// When it was last critical, if that has been announced.
    critical_ms: Option<u64>,
    /// When it was last critical or had no failover target, if either has been announced.
    #[serde(default)]
    unprotected_ms: Option<u64>,
    /// The ids of its first announcements of each cause and severity.
    #[serde(default)]
    ids: BTreeSet<String>,
}

impl Alarms {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The id of the announcement of the current outage.
    pub(crate) fn outage(&self) -> Option<&String> {
        self.0
            .iter()
            .filter_map(|it| it.announced.as_ref())
            .find(|it| it.critical_ms.is_some())
            .map(|it| &it.id)
    }

    /// Opens an incident for a restart of this member, `me`, without sending a message. The other members have
    /// announced the restart, under another id if the member was unreachable meanwhile.
    pub(crate) fn note_own_restart(&mut self, problems: &[Problem], me: &str, now_ms: u64) {
        let own = problems
            .iter()
            .find(|it| it.id == ProblemId::MemberRestarted && it.member.as_deref() == Some(me));
        if let Some(own) =
            own.filter(|own| !self.0.iter().any(|it| it.has_cause(own) || it.cause.member == own.member))
        {
            let announced = Announced {
                key: key(own),
                id: String::new(),
                critical_ms: None,
                unprotected_ms: Some(now_ms),
                ids: BTreeSet::new(),
            };
            self.0.push(Alarm { announced: Some(announced), ..Alarm::new(own, now_ms) });
        }
    }

    /// Keeps the incidents about this member, `me`, open after it was down, as the other members have. If it ended one
    /// before them, receivers would drop their later end as a duplicate.
    pub(crate) fn note_own_absence(&mut self, me: &str, now_ms: u64) {
        for alarm in self.0.iter_mut().filter(|it| it.cause.member.as_deref() == Some(me)) {
            alarm.note_absent_witness(now_ms);
        }
    }

    /// Keeps the incidents about an unreachable `member` open until its absence is a problem, which takes a grace period.
    pub(crate) fn note_unreachable(&mut self, problems: &[Problem], member: &str, now_ms: u64) {
        let is_about = |it: &Problem| it.member.as_deref() == Some(member);
        if !problems.iter().any(|it| it.id.is_absence() && is_about(it)) {
            for alarm in self.0.iter_mut().filter(|it| is_about(&it.cause)) {
                alarm.seen_ms = now_ms;
            }
        }
    }

    /// Keeps the incidents open while tickets are not running yet. That includes warnings, since other members may have
    /// sent them as critical. Once a ticket has a problem for that, its own incident takes over. A member that cannot tell
    /// whether the tickets run keeps its critical incidents open.
    pub(crate) fn note_recovery(&mut self, problems: &[Problem], is_informed: bool, now_ms: u64) {
        let is_recovering = is_informed && !problems.iter().any(|it| it.id.is_outage());
        for alarm in &mut self.0 {
            let Some(announced) = alarm.announced.as_ref().filter(|it| !it.id.is_empty()) else { continue };
            if is_recovering {
                alarm.seen_ms = now_ms;
            } else if !is_informed && announced.critical_ms.is_some() {
                (alarm.seen_ms, alarm.cause_seen_ms) = (now_ms, now_ms);
            }
        }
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
            // A restart of its member, or a repair that fails, brings a problem back as a new occurrence.
            if !problems.iter().any(|it| alarm.has_cause(it))
                && let Some(again) = problems.iter().find(|it| it.text == alarm.cause.text)
            {
                alarm.cause.occurrence.clone_from(&again.occurrence);
            }
            if problems.iter().any(|it| alarm.has_cause(it)) {
                (alarm.cause_seen_ms, alarm.is_unobserved) = (now_ms, false);
            }
        }
        let is_stale = |it: &mut Alarm| {
            now_ms.saturating_sub(it.cause_seen_ms) >= AFTERMATH_MS && !it.has_outage(problems)
        };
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
            let lingers = alarm.lingers(problems, now_ms);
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
            unprotected_since_ms: None,
            is_unobserved: false,
        }
    }

    fn has_cause(&self, problem: &Problem) -> bool {
        let is_hand_back = |it: &Problem| it.id == ProblemId::HandedBack;
        problem.occurrence == self.cause.occurrence
            || (is_hand_back(problem) && is_hand_back(&self.cause) && problem.ticket == self.cause.ticket)
            || (problem.id.is_absence() && self.cause.id.is_absence() && problem.member == self.cause.member)
    }

    fn has_outage(&self, problems: &[Problem]) -> bool {
        problems
            .iter()
            .any(|it| it.id.is_outage() && it.ticket.as_ref().is_some_and(|it| self.tickets.contains(it)))
    }

    /// Whether the incident stays open without a problem of its own. Nothing is resolved while its tickets are down, or
    /// because the member that knows of it is gone.
    fn lingers(&mut self, problems: &[Problem], now_ms: u64) -> bool {
        let Problem { id, member, .. } = &self.cause;
        let is_witness_absent = !id.is_absence()
            && !id.is_outage()
            && problems.iter().any(|it| it.id.is_absence() && it.member == *member);
        if is_witness_absent {
            self.note_absent_witness(now_ms);
        } else if self.has_outage(problems) {
            self.seen_ms = now_ms;
        }
        // A site that has restarted needs minutes to report a difference again.
        let awaits_comparison = self.is_unobserved && self.cause.id == ProblemId::SitesDiffer;
        self.announced.is_some() && (awaits_comparison || now_ms.saturating_sub(self.seen_ms) < LINGER_MS)
    }

    /// The cause may have lasted until now, because the member that reports it was away.
    const fn note_absent_witness(&mut self, now_ms: u64) {
        (self.cause_seen_ms, self.seen_ms, self.is_unobserved) = (now_ms, now_ms, true);
    }

    fn shares(&self, cause: &Cause<'_>) -> bool {
        cause.problems().any(|it| self.has_cause(it) || self.occurrences.contains(&it.occurrence))
    }

    /// Whether `next` is a step of the recovery from this incident, whose own cause has ended.
    fn has_aftermath(&self, next: &Cause<'_>, now_ms: u64) -> bool {
        let Problem { id, member, ticket, text, .. } = next.problem;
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
        ) || (*id == ProblemId::ServiceDown
            && self.announced.as_ref().is_some_and(|it| it.critical_ms.is_some()));
        let is_apart = id.is_about_kept_data(text)
            || self.cause.id == ProblemId::SitesDiffer
            || self.cause.id.is_about_kept_data(&self.cause.text);
        let is_related = (member.is_some() && *member == self.cause.member)
            || ticket.as_ref().is_some_and(|it| self.tickets.contains(it));
        self.announced.is_some() && self.cause_seen_ms < now_ms && is_recovery && is_related && !is_apart
    }

    /// Takes the incident's current `causes`, the most urgent first. Returns its announcement, if one is due.
    fn follow(&mut self, causes: &[&Cause<'_>], impact: Option<&Impact>, now_ms: u64) -> Option<Event> {
        let first = causes.first()?;
        let problems = || causes.iter().flat_map(|it| it.problems());
        self.seen_ms = now_ms;
        self.occurrences = problems().map(|it| it.occurrence.clone()).collect();
        self.tickets.extend(problems().filter_map(|it| it.ticket.clone()));
        let critical = first.problems().find(|it| it.severity != Severity::Warning);
        let unprotected = problems().find(|it| it.id == ProblemId::NoFailoverTarget);
        let (mut knows_critical, mut knows_unprotected) = (false, false);
        if let Some(Announced { critical_ms, unprotected_ms, .. }) = &mut self.announced {
            knows_critical = is_still_known(critical_ms, critical.is_some(), now_ms);
            knows_unprotected = is_still_known(unprotected_ms, critical.or(unprotected).is_some(), now_ms);
        }
        let since = |since: Option<u64>, is_news: bool| is_news.then(|| since.unwrap_or(now_ms));
        self.critical_since_ms = since(self.critical_since_ms, critical.is_some() && !knows_critical);
        self.unprotected_since_ms =
            since(self.unprotected_since_ms, unprotected.is_some() && !knows_unprotected && !knows_critical);
        let (since_ms, wait_ms) = match (self.critical_since_ms, &self.announced) {
            (Some(since_ms), _) => (since_ms, CRITICAL_AFTER_MS),
            (None, None) => (self.began_ms, WARNING_AFTER_MS),
            (None, Some(_)) => (self.unprotected_since_ms?, WARNING_AFTER_MS),
        };
        // Use the absolute difference, so that setting the clock back delays nothing.
        let is_due = now_ms.abs_diff(since_ms) >= wait_ms;
        if is_due || self.announced.is_none() {
            (self.cause, self.cause_seen_ms) = (first.problem.clone(), now_ms);
        }
        is_due.then(|| self.announce(first.severity(), critical.or(unprotected), impact, now_ms))
    }

    /// `worst` is its problem that is critical, or else the one about the failover target.
    fn announce(
        &mut self,
        severity: &Severity,
        worst: Option<&Problem>,
        impact: Option<&Impact>,
        now_ms: u64,
    ) -> Event {
        let own = key(&self.cause);
        let (first, mut ids) =
            self.announced.take().map_or_else(|| (own.clone(), BTreeSet::new()), |it| (it.key, it.ids));
        let mut id = if first == own {
            format!("{severity}:incident:{first}")
        } else {
            format!("{severity}:incident:{first}:{own}")
        };
        // Receivers drop an event whose id they have already seen.
        if !ids.insert(id.clone())
            && let Some(worst) = worst
        {
            id = format!("{id}:{}", key(worst));
        }
        if ids.len() > IDS_MAX {
            ids.pop_last();
        }
        let critical_ms = self.critical_since_ms.take().map(|_| now_ms);
        self.unprotected_since_ms = None;
        self.announced = Some(Announced {
            key: first,
            id: id.clone(),
            critical_ms,
            unprotected_ms: worst.map(|_| now_ms),
            ids,
        });
        let unprotected =
            worst.filter(|it| critical_ms.is_none() && it.id != self.cause.id).map(Problem::headline);
        // The impact covers all problems, so it would mislead beside a mere warning.
        let Impact { outage, loss, next } =
            impact.filter(|_| critical_ms.is_some()).cloned().unwrap_or_default();
        let clauses = [
            Some(format!("{severity}: {}", self.cause.text)),
            unprotected,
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
        let id = format!("resolved:incident:{}", self.announced.as_ref().filter(|it| !it.id.is_empty())?.key);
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

/// `problems` while some tickets are not running. A restart that the services do not follow soon is critical, although
/// each step of their start is still within its own grace.
pub(crate) fn during_recovery(problems: &[Problem], now_ms: u64) -> Vec<Problem> {
    let is_unexplained = !problems.iter().any(|it| it.id.is_outage());
    let mut problems = problems.to_vec();
    for restart in problems.iter_mut().filter(|it| is_unexplained && it.id == ProblemId::MemberRestarted) {
        if time::parse(&restart.started_at).is_some_and(|at| now_ms.saturating_sub(at) >= RESUMES_WITHIN_MS) {
            restart.severity = Severity::Critical;
        }
    }
    problems
}

/// Whether the announcement of a state is still current. The state was last seen at `seen_ms`, and `holds` is whether
/// it holds now.
fn is_still_known(seen_ms: &mut Option<u64>, holds: bool, now_ms: u64) -> bool {
    seen_ms.take_if(|at| !holds && now_ms.saturating_sub(*at) >= CALM_AFTER_MS);
    *seen_ms = seen_ms.map(|at| if holds { now_ms } else { at });
    seen_ms.is_some()
}

#[cfg(test)]
mod tests;
