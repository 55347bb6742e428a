//! Ties the events of a group's tickets to the change of its head's holder, so that people read one line.

use std::collections::{BTreeMap, BTreeSet};

use sitegate_api::{Downtime, Event, EventKind, Incident, ProblemId};
use sitegate_host::few::few;
use sitegate_protocol::{Dependencies, TicketName};

use super::{downtime, time};

/// A follower that starts later than this after its head, in ms, has a story of its own.
const FOLLOWS_WITHIN_MS: u64 = 300_000;
/// How long after the last start the problems of an incident may end, in ms.
const PROBLEMS_TRAIL_MS: u64 = 10_000;

/// Sets `incident` and `part_of` in `events`, which are sorted by time.
pub(super) fn mark(events: &mut [Event], dependencies: &Dependencies) {
    let mut groups: BTreeMap<TicketName, Vec<&mut Event>> = BTreeMap::new();
    let is_failure = |it: &&Event| it.problem.as_ref().is_some_and(|it| it.id == ProblemId::ServiceDown);
    let failed = BTreeSet::from_iter(events.iter().filter(is_failure).filter_map(|it| it.ticket.clone()));
    for event in events {
        let ticket = event.ticket.as_deref().and_then(|name| TicketName::new(name).ok());
        if let Some(ticket) =
            ticket.filter(|ticket| dependencies.involves(ticket) || failed.contains(ticket.as_str()))
        {
            groups.entry(dependencies.head(&ticket).clone()).or_default().push(event);
        }
    }
    for (head, mut events) in groups {
        let is_change = |index: &usize| {
            events[*index].ticket.as_deref() == Some(head.as_str()) && holder(events[*index]).is_some()
        };
        let changes = Vec::from_iter((0..events.len()).filter(is_change));
        for (number, &change) in changes.iter().enumerate() {
            let from = number.checked_sub(1).map_or(0, |before| changes[before] + 1);
            let to = changes.get(number + 1).copied().unwrap_or(events.len());
            mark_one(&mut events[from..to], change - from);
        }
    }
}

/// The site that has acquired the event's ticket.
fn holder(event: &Event) -> Option<&str> {
    event.transfer.as_ref()?.to.as_deref()
}

fn at_ms(event: &Event) -> u64 {
    time::parse(&event.at).unwrap_or_default()
}

fn downtime_of(event: &Event) -> Option<Downtime> {
    event.transfer.as_ref()?.downtime
}

/// When the ticket of a change of holder stopped serving.
fn stopped_ms(event: &Event) -> Option<u64> {
    Some(at_ms(event).saturating_sub(downtime_of(event)?.before_ms))
}

/// When the ticket of a change of holder ran again, or else when it was acquired.
fn started_ms(event: &Event) -> u64 {
    at_ms(event) + downtime_of(event).map_or(0, |it| it.ms - it.before_ms)
}

/// Marks the incident around `events[change]`. The other events are those between the head's previous change of
/// holder and its next.
fn mark_one(events: &mut [&mut Event], change: usize) {
    let head = events[change].clone();
    let mut followers = BTreeSet::new();
    let mut parts = BTreeSet::new();
    let mut began_ms = stopped_ms(&head).unwrap_or(at_ms(&head));
    let mut ended_ms = started_ms(&head);
    let is_part = |event: &Event| downtime_of(event).is_none_or(|it| it.at_least);
    let mut at_least = is_part(&head);
    for (index, event) in events.iter().enumerate().skip(change + 1) {
        let is_alike = (event.kind == EventKind::Granted) == (head.kind == EventKind::Granted);
        let follows =
            is_alike && holder(event) == holder(&head) && at_ms(event) <= at_ms(&head) + FOLLOWS_WITHIN_MS;
        if follows && followers.insert(event.ticket.clone().unwrap_or_default()) {
            parts.insert(index);
            began_ms = began_ms.min(stopped_ms(event).unwrap_or(began_ms));
            ended_ms = ended_ms.max(started_ms(event));
            at_least |= is_part(event);
        }
    }
    let has_moved = |event: &Event| {
        event.ticket == head.ticket || event.ticket.as_ref().is_some_and(|it| followers.contains(it))
    };
    let stop_ms = began_ms;
    let mut down = BTreeSet::new();
    let mut occurrences = BTreeSet::new();
    for event in events.iter().filter(|event| event.kind == EventKind::ProblemEnded && has_moved(event)) {
        let Some(problem) = &event.problem else { continue };
        let since_ms = time::parse(&problem.started_at).unwrap_or(u64::MAX);
        let is_outage = matches!(problem.id, ProblemId::ServiceDown | ProblemId::TicketNotRunning);
        // The problem of a dead service ends with its stop.
        let is_cured =
            (stop_ms.saturating_sub(PROBLEMS_TRAIL_MS)..ended_ms + PROBLEMS_TRAIL_MS).contains(&at_ms(event));
        if is_outage && is_cured && since_ms <= ended_ms && head.kind != EventKind::Granted {
            occurrences.insert(occurrence(event));
            began_ms = began_ms.min(since_ms);
            down.extend(event.ticket.clone().filter(|it| since_ms < stop_ms && followers.contains(it)));
        }
    }
    // A problem begins only once a check has noticed the failure.
    let has_failed_before = began_ms < stop_ms;
    if followers.is_empty() && !has_failed_before {
        return;
    }
    for (index, event) in events.iter_mut().enumerate() {
        let is_meanwhile =
            (began_ms.saturating_sub(1000)..ended_ms).contains(&at_ms(event)) && has_moved(event);
        let is_step = matches!(event.kind, EventKind::Released | EventKind::ServiceFailed)
            && event.ticket != head.ticket;
        if parts.contains(&index) || (is_meanwhile && is_step) || occurrences.contains(&occurrence(event)) {
            event.part_of.get_or_insert_with(|| head.id.clone());
        }
    }
    let at_least = at_least || has_failed_before;
    let own = downtime_of(&head);
    let whole = own.map(|_| Downtime {
        before_ms: at_ms(&head).saturating_sub(began_ms),
        ms: ended_ms - began_ms,
        at_least,
    });
    let what = head.text.trim_suffix(&downtime::clause(own));
    let failed =
        if down.is_empty() { String::new() } else { format!("; {} had been down", few(down.iter())) };
    let followed =
        if followers.is_empty() { String::new() } else { format!("; followed by {}", few(followers.iter())) };
    let text = format!("{what}{failed}{followed}{}", downtime::clause(whole));
    events[change].incident = Some(Box::new(Incident { down_ms: whole.map(|it| it.ms), at_least, text }));
}

/// Equal for the beginning and the end of one problem.
fn occurrence(event: &Event) -> Option<(String, Option<String>, String)> {
    event.problem.as_ref().map(|it| (it.id.to_string(), it.ticket.clone(), it.occurrence.clone()))
}

#[cfg(test)]
mod tests {
    use sitegate_api::Transfer;
    use sitegate_protocol::Needs;

    use super::*;

    fn moved(ticket: &str, to: &str, second: u64, down_ms: u64) -> Event {
        let downtime = Some(Downtime { before_ms: down_ms, ms: down_ms, at_least: false });
        let text = format!("{ticket} moved to {to}{}", downtime::clause(downtime));
        let transfer = Transfer { to: Some(to.into()), downtime, ..Transfer::default() };
        let event =
            Event::new(format!("{ticket}@{second}"), time::format(second * 1000), EventKind::Moved, text);
        Event { ticket: Some(ticket.into()), transfer: Some(transfer), ..event }
    }

    fn lines(mut events: Vec<Event>) -> Vec<String> {
        let name = |text| TicketName::new(text).unwrap();
        let with = |leader| Needs { with: Some(name(leader)), ..Needs::default() };
        mark(
            &mut events,
            &Dependencies::new([(name("files"), with("db")), (name("web"), with("files"))]).unwrap(),
        );
        let shown = events.into_iter().filter(|event| event.part_of.is_none());
        shown.map(|event| event.incident.map_or(event.text, |incident| incident.text)).collect()
    }

    #[test]
    fn move_of_a_group_is_one_line_with_the_whole_downtime() {
        let events = vec![
            moved("db", "lyon", 100, 1000),
            moved("other", "lyon", 100, 1000),
            moved("files", "lyon", 101, 3000),
            moved("web", "lyon", 102, 5000),
            moved("db", "paris", 200, 1000),
            moved("files", "paris", 900, 1000),
        ];
        let down = |ms| format!("; down for {}", time::downtime(ms));
        let expected = [
            format!("db moved to lyon; followed by files, web{}", down(5000)),
            format!("other moved to lyon{}", down(1000)),
            format!("db moved to paris{}", down(1000)),
            format!("files moved to paris{}", down(1000)),
        ];
        assert_eq!(lines(events), expected);
    }

    #[test]
    fn downtime_begins_with_the_failure_that_the_move_has_cured() {
        let problem = |kind, second: u64| {
            let problem = serde_json::json!({
                "id": "service-down", "severity": "critical", "started_at": time::format(70_000), "text": "",
                "runbook": "", "occurrence": "1", "ticket": "web"
            });
            let event = Event::new(String::new(), time::format(second * 1000), kind, String::new());
            Event { ticket: Some("web".into()), problem: serde_json::from_value(problem).unwrap(), ..event }
        };
        let events = vec![
            problem(EventKind::ProblemBegan, 70),
            problem(EventKind::ProblemEnded, 99),
            moved("db", "lyon", 100, 1000),
            moved("web", "lyon", 102, 4000),
        ];
        let expected = "db moved to lyon; web had been down; followed by web; down for at least 32.0 s";
        assert_eq!(lines(events), [expected]);
    }
}
