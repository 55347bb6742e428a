//! The events with which incidents begin and end. [`Incidents`] decides when they are due.

use serde::Deserialize;
use sitegate_api::{Event, EventKind, Impact, Problem, ProblemId, Severity};
use sitegate_assess::{Incidents, Level, Notice};
use sitegate_host::clock::length;

use super::time;

/// The id of the event that announces the page with this `key`.
pub(crate) fn page_id(level: Level, key: &str) -> String {
    let severity = if level == Level::Critical { Severity::Critical } else { Severity::Warning };
    format!("{severity}:incident:{key}")
}

/// The event for `notice`, in view of all `problems`.
pub(crate) fn alarm(notice: Notice, problems: &[Problem], impact: Option<&Impact>, now_ms: u64) -> Event {
    let Notice { key, level, cause, healthy_ms } = notice;
    let (id, kind, text) = if let Some(healthy_ms) = healthy_ms {
        let began_ms = time::parse(&cause.started_at).unwrap_or(now_ms);
        let lasted = length(now_ms.saturating_sub(healthy_ms).saturating_sub(began_ms));
        let text = format!("resolved after {lasted}: {}", cause.text);
        (format!("resolved:incident:{key}"), EventKind::IncidentEnded, text)
    } else {
        let is_warning = cause.severity == Severity::Warning;
        let is_effect = |it: &&Problem| it.caused_by.as_ref() == Some(&cause.occurrence);
        let unprotected = problems.iter().filter(is_effect).find(|it| it.id == ProblemId::NoFailoverTarget);
        // The impact covers all problems, so it would mislead beside a mere warning.
        let Impact { outage, loss, next } = impact.filter(|_| !is_warning).cloned().unwrap_or_default();
        let clauses = [
            Some(format!("{}: {}", cause.severity, cause.text)),
            unprotected.filter(|_| is_warning).map(Problem::headline),
            outage,
            loss,
            next.map(|it| format!("next: {it}")),
        ];
        (
            page_id(level, &key),
            EventKind::IncidentBegan,
            Vec::from_iter(clauses.into_iter().flatten()).join("; "),
        )
    };
    let (ticket, member) = (cause.ticket.clone(), cause.member.clone());
    Event { ticket, member, problem: Some(cause), ..Event::new(id, time::format(now_ms), kind, text) }
}

/// An open incident, as 0.6.0 has saved it with its events.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct SavedAlarm {
    cause: Problem,
    tickets: Vec<String>,
    announced: Option<Announced>,
}

#[derive(Clone, Debug, Deserialize)]
struct Announced {
    key: String,
    /// Empty if only other members have sent the page.
    id: String,
}

/// The incidents that will end these `alarms`.
pub(crate) fn inherit(alarms: Vec<SavedAlarm>) -> Incidents {
    let mut incidents = Incidents::default();
    for SavedAlarm { cause, tickets, announced } in alarms {
        if let Some(Announced { key, .. }) = announced.filter(|it| !it.id.is_empty()) {
            incidents.inherit(key, cause, tickets);
        }
    }
    incidents
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::events::problems::example;

    #[test]
    fn a_page_of_the_last_release_stays_open_through_restarts() {
        let saved = |id: &str| {
            let announced = json!({"key": "k", "id": id, "critical_ms": 5, "unprotected_ms": 5, "ids": [id]});
            let cause = example("holder-unreachable", "paris", None);
            let alarms = json!([{"cause": cause, "tickets": ["db"], "announced": announced, "began_ms": 1}]);
            let incidents = serde_json::to_string(&inherit(serde_json::from_value(alarms).unwrap())).unwrap();
            serde_json::from_str::<Incidents>(&incidents).unwrap()
        };
        assert_eq!(saved("critical:incident:k").outage(), Some("k"));
        assert!(saved("").is_idle());
    }
}
