//! Folds the same event about many tickets into one event.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;

use siphasher::sip::SipHasher13;
use sitegate_api::{Event, Folded};
use sitegate_host::few::{few, same_for};

use super::time;

/// Events that are further apart, in ms, are not folded together.
const GAP_MS_MAX: u64 = 10_000;
/// How many tickets a folded event names.
const NAMES_MAX: usize = 100;

#[derive(Default)]
struct Group {
    /// The first events, with their positions among all events.
    events: Vec<(usize, Event)>,
    tickets: BTreeSet<String>,
    last_ms: u64,
    /// The first event with the longest downtime.
    worst: Option<Event>,
    /// A digest of all ids. Members that fold the same events get the same digest, in whatever order they saw
    /// them.
    digest: u64,
    /// The incidents that the events are part of.
    incidents: BTreeSet<Option<String>>,
}

/// Replaces each run of more than `single_max` alike events by one event, in the place of the first.
pub(crate) fn fold(events: Vec<Event>, single_max: usize) -> Vec<Event> {
    let mut open: BTreeMap<String, Group> = BTreeMap::new();
    let mut result = Vec::new();
    for (place, event) in events.into_iter().enumerate() {
        let Some(ticket) = event.ticket.clone() else {
            result.push((place, event));
            continue;
        };
        let at_ms = time::parse(&event.at).unwrap_or_default();
        let group = open.entry(likeness(&event, &ticket)).or_default();
        if at_ms > group.last_ms + GAP_MS_MAX || group.tickets.contains(&ticket) {
            result.extend(std::mem::take(group).close(single_max));
        }
        group.tickets.insert(ticket);
        group.add(place, event, single_max);
        group.last_ms = at_ms;
    }
    result.extend(open.into_values().flat_map(|group| group.close(single_max)));
    result.sort_unstable_by_key(|(place, _)| *place);
    result.into_iter().map(|(_, event)| event).collect()
}

/// The ticket of `event`, or the first of a folded event.
pub(crate) fn example(event: &Event) -> Option<&str> {
    event.ticket.as_deref().or_else(|| Some(event.folded.as_ref()?.tickets.first()?))
}

/// Replaces the kind, cause and downtime of `event` by those in `story`, if that has the same change of
/// holder.
pub(crate) fn retell(event: &mut Event, story: &[Event]) {
    let ticket = example(event).unwrap_or_default().to_owned();
    let is_same = |told: &&Event| match event.folded {
        Some(_) => told.ticket.as_ref() == Some(&ticket) && told.member == event.member,
        None => told.id == event.id,
    };
    let Some(told) = story.iter().rfind(is_same) else { return };
    let subject = event.folded.as_ref().map_or_else(|| ticket.clone(), subject);
    event.text = told.text.replacen(&ticket, &subject, 1);
    event.at = told.at.clone();
    event.kind = told.kind.clone();
    event.transfer = told.transfer.clone();
}

/// `5 tickets (a, b, c and 2 more)`.
fn subject(folded: &Folded) -> String {
    let names = folded.tickets.iter().map(String::as_str).chain(std::iter::repeat("")).take(folded.count);
    format!("{} tickets ({})", folded.count, few(names))
}

/// Equal for events that differ only in their tickets, tokens and times.
fn likeness(event: &Event, ticket: &str) -> String {
    let what = match (&event.transfer, &event.problem) {
        (Some(transfer), _) => {
            let since = transfer.silent_since.as_deref().and_then(time::parse).map(time::in_text);
            let cause =
                since.map_or_else(|| transfer.cause.clone(), |since| transfer.cause.replace(&since, ""));
            format!("{} {cause}", transfer.from.as_deref().unwrap_or_default())
        }
        (None, Some(problem)) => format!("{} {}", problem.id, problem.severity),
        (None, None) => event.text.trim_prefix(ticket).to_owned(),
    };
    format!("{} {} {what}", event.kind, event.member.as_deref().unwrap_or_default())
}

impl Group {
    fn add(&mut self, place: usize, event: Event, single_max: usize) {
        let mut hasher = SipHasher13::new();
        hasher.write(event.id.as_bytes());
        self.digest ^= hasher.finish();
        self.incidents.insert(event.part_of.clone());
        let down_ms =
            |event: &Event| event.transfer.as_ref().and_then(|transfer| Some(transfer.downtime?.ms));
        if self.worst.as_ref().is_none_or(|worst| down_ms(worst) < down_ms(&event)) {
            self.worst = Some(event.clone());
        }
        if self.events.len() <= single_max {
            self.events.push((place, event));
        }
    }

    fn close(self, single_max: usize) -> Vec<(usize, Event)> {
        let (Some(worst), true) = (&self.worst, self.events.len() > single_max) else { return self.events };
        let count = self.tickets.len();
        let ticket = worst.ticket.as_deref().unwrap_or_default();
        let folded = Folded { count, tickets: self.tickets.iter().take(NAMES_MAX).cloned().collect() };
        let text = match worst.text.strip_prefix(ticket).filter(|_| worst.problem.is_none()) {
            Some(rest) => subject(&folded) + rest,
            None => {
                let others: Vec<&String> = self.tickets.iter().filter(|other| *other != ticket).collect();
                worst.text.clone() + &same_for(&others)
            }
        };
        let (place, first) = &self.events[0];
        let id = format!("folded:{:016x}", self.digest);
        let at = first.at.clone();
        let part_of = worst.part_of.clone().filter(|_| self.incidents.len() == 1);
        let folded = Some(folded);
        vec![(*place, Event { id, at, text, ticket: None, folded, incident: None, part_of, ..worst.clone() })]
    }
}
