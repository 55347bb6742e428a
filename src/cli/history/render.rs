//! Events as lines for people, in local time.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use sitegate_api::{Event, EventKind};
use sitegate_host::clock::length;
use sitegate_host::text::one_line;
use sitegate_member::events::time;

/// `2027-01-15 21:32:11 db failed over paris → lyon: …`, without a line feed. With `is_exact`, the time has
/// milliseconds.
pub(crate) fn line_in(event: &Event, zone: &TimeZone, is_exact: bool) -> String {
    let local = |at: &str, format: &str| match at.parse::<Timestamp>() {
        Ok(at) => at.to_zoned_datetime(zone.clone()).strftime(format).to_string(),
        Err(_) => at.to_owned(),
    };
    let mut text = event.text.clone();
    if let Some(since) = event.transfer.as_ref().and_then(|transfer| transfer.silent_since.as_deref()) {
        let format = if local(since, "%F") == local(&event.at, "%F") { "%T" } else { "%F %T" };
        text =
            text.replacen(&time::in_text(time::parse(since).unwrap_or_default()), &local(since, format), 1);
    }
    let at = local(&event.at, if is_exact { "%F %T%.3f" } else { "%F %T" });
    let line = match (&event.kind, &event.member) {
        (EventKind::Entry, Some(member)) => format!("{at}   [{member}] {text}"),
        _ => format!("{at} {text}"),
    };
    one_line(&line).into_owned()
}

/// `events`, with one line for each incident of a group.
pub(super) fn with_incidents_folded(mut events: Vec<Event>) -> Vec<Event> {
    let mut incidents = BTreeSet::new();
    for event in &mut events {
        if let Some(incident) = event.incident.take() {
            event.text = incident.text;
            incidents.insert(event.id.clone());
        }
    }
    events.retain(|event| event.part_of.as_ref().is_none_or(|id| !incidents.contains(id)));
    events
}

/// `events`, with the end of each problem folded into the line of its start.
pub(super) fn with_ends_folded(events: Vec<Event>) -> Vec<Event> {
    let mut kept = Vec::<Event>::new();
    let mut open = BTreeMap::<_, Vec<usize>>::new();
    for event in events {
        // An unreachable member's problem changes its kind with the failover.
        let key = event.problem.as_ref().map(|it| {
            let occurrence = (!it.id.is_absence()).then(|| (it.id.to_string(), it.occurrence.clone()));
            (occurrence, it.ticket.clone(), it.member.clone())
        });
        let began = match (&event.kind, key) {
            (EventKind::ProblemEnded, Some(key)) => open.remove(&key),
            (EventKind::ProblemBegan, Some(key)) => {
                open.entry(key).or_default().push(kept.len());
                None
            }
            _ => None,
        };
        for index in began.iter().flatten() {
            let [from, to] = [&kept[*index], &event].map(|it| time::parse(&it.at).unwrap_or_default());
            kept[*index].text += &format!(" (resolved after {})", length(to.saturating_sub(from)));
        }
        kept.extend(began.is_none().then_some(event));
    }
    kept
}

#[cfg(test)]
mod tests {
    use jiff::tz::offset;
    use sitegate_api::Transfer;

    use super::*;

    #[test]
    fn an_end_is_folded_into_its_own_beginning() {
        let event = |kind, second: u8, occurrence: &str| {
            let problem = serde_json::json!({
                "id": "service-down", "severity": "critical", "started_at": "", "text": "", "runbook": "", "occurrence": occurrence
            });
            let event = Event::new(
                String::new(),
                format!("2027-01-15T22:00:{second}.000Z"),
                kind,
                occurrence.to_owned(),
            );
            Event { problem: serde_json::from_value(problem).unwrap(), ..event }
        };
        let events = [
            (EventKind::ProblemBegan, 10, "a"),
            (EventKind::ProblemEnded, 11, "b"),
            (EventKind::ProblemEnded, 30, "a"),
        ];
        let folded =
            with_ends_folded(events.map(|(kind, second, occurrence)| event(kind, second, occurrence)).into());
        assert!(folded.iter().map(|event| &event.text).eq(["a (resolved after 20 s)", "b"]), "{folded:?}");
    }

    #[test]
    fn all_times_of_a_line_are_local_and_control_characters_are_escaped() {
        let text = "db failed over paris → lyon: paris silent since 21:59:41 UTC\x1b[2J".to_owned();
        let mut event =
            Event::new(String::new(), "2027-01-15T22:01:11.500Z".into(), EventKind::FailedOver, text);
        let silent_since = Some("2027-01-15T21:59:41.000Z".into());
        event.transfer = Some(Transfer { silent_since, ..Transfer::default() });
        let shown = |hours| line_in(&event, &TimeZone::fixed(offset(hours)), false);
        assert_eq!(
            shown(1),
            "2027-01-15 23:01:11 db failed over paris → lyon: paris silent since 22:59:41\\u{1b}[2J"
        );
        assert!(
            shown(2).starts_with("2027-01-16 00:01:11 db") && shown(2).contains("since 2027-01-15 23:59:41")
        );
    }
}
