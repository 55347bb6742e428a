//! The last line of `sitegate move`: how long the group was down, and which steps took longest.

use std::collections::BTreeMap;
use std::time::Duration;

use sitegate_api::{Client, Event, EventKind, StoryQuery};
use sitegate_member::events::time;
use tokio::time::timeout;

/// The move is done, so a slow journal must not hold the command up.
const TOLD_WITHIN: Duration = Duration::from_secs(2);
/// How far the clock of this host may be ahead of the site's.
const CLOCK_OFF_MS: u64 = 1000;
const STEPS_SHOWN: usize = 4;

/// The line for the move of `head` and its `followers`, whose command was given at `given_ms`. `None` if nothing has moved
/// since, or if the member is too old to tell.
pub(super) async fn of_move(
    client: &Client,
    head: &str,
    followers: &[String],
    given_ms: u64,
) -> Option<String> {
    let tickets = Vec::from_iter([head].into_iter().chain(followers.iter().map(String::as_str)));
    let query = StoryQuery {
        since: Some(time::format(given_ms.saturating_sub(CLOCK_OFF_MS))),
        ticket: Some(tickets.join(",")),
        ..StoryQuery::default()
    };
    let Ok(story) = timeout(TOLD_WITHIN, client.story(&query)).await else {
        return Some(format!("the journals are slow to read; `sitegate history {head}` shows the downtime"));
    };
    let mut events = story.ok()?.events;
    events.retain(|it| it.transfer.is_some());
    let events = &events[events.iter().rposition(|it| it.ticket.as_deref() == Some(head))?..];
    let unknown = || {
        format!("the downtime of {head} is unknown: a site is unreachable, or has not recorded every step")
    };
    (events[0].kind == EventKind::Moved).then(|| describe(events).unwrap_or_else(unknown))
}

/// Describes the changes of holder of a group, its head's first. `None` if a step is missing, as before 0.5.0.
fn describe(events: &[Event]) -> Option<String> {
    let head = events.first()?;
    let mut began_ms = u64::MAX;
    // The moments at which steps ended, by the new holder's clock.
    let mut ends = vec![(time::parse(&head.at)?, "the hand-over".to_owned())];
    let moved = Vec::from_iter(events.iter().filter(|it| it.kind == EventKind::Moved));
    for event in &moved {
        let (ticket, transfer) = event.ticket.as_ref().zip(event.transfer.as_ref())?;
        let (acquired_ms, steps) = time::parse(&event.at).zip(transfer.steps.as_ref())?;
        let stop_ms = acquired_ms.saturating_sub(transfer.down_ms?);
        began_ms = began_ms.min(stop_ms);
        ends.extend(steps.drained_ms.map(|ms| (stop_ms + ms, format!("the stop-delay of {ticket}"))));
        ends.push((stop_ms + steps.released_ms?, format!("the stop of {ticket}")));
        ends.push((acquired_ms + steps.start_ms?, format!("the start of {ticket}")));
    }
    ends.sort();
    let mut lengths = BTreeMap::new();
    let mut ended_ms = began_ms;
    for (at_ms, step) in ends {
        *lengths.entry(step).or_default() += at_ms.saturating_sub(ended_ms);
        ended_ms = at_ms;
    }
    let mut longest: Vec<(String, u64)> = lengths.into_iter().collect();
    longest.sort_by_key(|(_, ms)| std::cmp::Reverse(*ms));
    let shown =
        longest.iter().take(STEPS_SHOWN).map(|(step, ms)| format!("{} for {step}", time::downtime(*ms)));
    // The service may have been down before the move.
    let longer_ms = head.incident.as_ref().filter(|it| it.at_least).and_then(|it| it.down_ms);
    let total = time::at_least(longer_ms.unwrap_or(ended_ms - began_ms), longer_ms.is_some());
    let subject = if moved.len() > 1 { "and its followers were" } else { "was" };
    Some(format!(
        "{} {subject} down for {total}: {}",
        head.ticket.as_ref()?,
        Vec::from_iter(shown).join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn moved(ticket: &str, down_ms: u64, steps: &serde_json::Value) -> Event {
        let transfer = json!({ "token": 1, "cause": "", "down_ms": down_ms, "steps": steps });
        let at = time::format(60_000 + down_ms);
        serde_json::from_value(json!({ "id": "", "at": at, "kind": "moved", "text": "", "ticket": ticket, "transfer": transfer }))
            .unwrap()
    }

    #[test]
    fn a_step_begins_when_the_one_before_it_has_ended() {
        let db = moved("db", 3600, &json!({ "released_ms": 3500, "start_ms": 400 }));
        let web = moved("web", 4000, &json!({ "drained_ms": 2000, "released_ms": 3200, "start_ms": 900 }));
        assert_eq!(
            describe(&[db.clone(), web]).unwrap(),
            "db and its followers were down for 4.9 s: 2.0 s for the stop-delay of web, 1.2 s for the stop of web, \
             0.9 s for the start of web, 0.4 s for the start of db"
        );
        let older = moved("web", 4000, &json!({ "released_ms": 3200 }));
        assert_eq!(describe(&[db, older]), None, "a part must not pass for the whole");
    }
}
