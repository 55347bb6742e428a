//! Copies this site's ticket attributes into the CIB's `ticket_state`, for agents and people who use
//! `crm_ticket`.
//!
//! They are merged into the CIB directly, because `crm_ticket` writes back the whole state as it has read it,
//! including a grant that was revoked meanwhile.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use sitegate_fence_client::wire::{Name, is_foreign};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::cib::{ATTRIBUTE_NAMES, TicketState};
use crate::error::ToolError;
use crate::tools::Tools;

/// The least time between two writes. Each makes Pacemaker schedule all tickets again, and no proof is
/// possible meanwhile.
const PAUSE: Duration = Duration::from_secs(5);
/// How often the CIB is read without a change here: a cluster that was completely down has lost all
/// attributes.
const LOOK_AGAIN: Duration = Duration::from_secs(60);
/// About the most bytes in one write, so that it stays below the 128 KiB that Pacemaker's daemons send
/// uncompressed.
const BYTES_MAX: usize = 100 * 1024;
/// How many attribute names a ticket may have had.
const NAMES_MAX: usize = 64;

type Attributes = BTreeMap<String, String>;

/// Writes attributes into the CIB.
#[derive(Clone, Debug)]
pub(crate) struct AttributeWriter(watch::Sender<BTreeMap<Name, Attributes>>);

impl AttributeWriter {
    pub(crate) fn start(tools: Tools) -> Self {
        let (sender, wanted) = watch::channel(BTreeMap::new());
        tokio::spawn(write(tools, wanted));
        Self(sender)
    }

    /// Sets the attributes of `ticket`.
    pub(crate) fn set(&self, ticket: Name, attributes: Attributes) {
        self.0.send_if_modified(|all| all.insert(ticket, attributes.clone()) != Some(attributes));
    }
}

async fn write(tools: Tools, mut wanted: watch::Receiver<BTreeMap<Name, Attributes>>) {
    let mut is_done = true;
    let mut failing = false;
    loop {
        if is_done && matches!(timeout(LOOK_AGAIN, wanted.changed()).await, Ok(Err(_))) {
            return;
        }
        let now = wanted.borrow_and_update().clone();
        if now.is_empty() {
            continue;
        }
        let written = write_some(&tools, &now).await;
        if let (Err(why), false) = (&written, failing) {
            warn!(why = why.to_string(), "cannot write ticket attributes to Pacemaker");
        }
        failing = written.is_err();
        is_done = matches!(written, Ok(true));
        sleep(PAUSE).await;
    }
}

/// Writes the attributes that differ from the CIB, as many as one write takes. True if none is left.
async fn write_some(tools: &Tools, wanted: &BTreeMap<Name, Attributes>) -> Result<bool, ToolError> {
    let there = tools.tickets().await?;
    let nothing = TicketState::default();
    let stored = |ticket: &Name| &there.get(ticket.as_str()).unwrap_or(&nothing).attributes;
    let mut states = wanted.iter().filter_map(|(ticket, of)| state(ticket, of, stored(ticket)));
    let mut some = String::new();
    while some.len() < BYTES_MAX {
        let Some(state) = states.next() else { break };
        some += &state;
    }
    if !some.is_empty() {
        let xml = format!("<cib><status><tickets>{some}</tickets></status></cib>");
        tools.modify("/cib", &xml, None).await?;
    }
    Ok(states.next().is_none())
}

/// The XML to merge into a `ticket_state`, if anything differs. A merge cannot remove an attribute, so a
/// deleted one is left empty.
fn state(ticket: &Name, wanted: &Attributes, there: &Attributes) -> Option<String> {
    let mut all: Attributes = there.keys().map(|name| (name.clone(), String::new())).collect();
    for (name, value) in wanted.iter().filter(|(name, value)| !is_foreign(name) && survives(name, value)) {
        if all.len() < NAMES_MAX || all.contains_key(name) {
            all.insert(name.clone(), value.replace(is_no_xml, "\u{fffd}"));
        }
    }
    all.retain(|name, _| !is_foreign(name));
    if all == *there {
        return None;
    }
    let names: Vec<&str> = all.keys().map(String::as_str).collect();
    let mut state = format!("<ticket_state id=\"{ticket}\" {ATTRIBUTE_NAMES}=\"{}\"", names.join(" "));
    for (name, value) in &all {
        let value = crate::xml::escaped(value);
        // Writing to a `String` cannot fail.
        let _ = write!(state, " {name}=\"{value}\"");
    }
    Some(state + "/>")
}

/// Whether the CIB stores the attribute as it is. Members refuse all others, but an earlier release may have
/// accepted them.
fn survives(name: &str, value: &str) -> bool {
    let is_increment =
        value.strip_prefix(name).is_some_and(|rest| matches!(rest.get(..2), Some("++" | "+=")));
    name != "xmlns" && !is_increment
}

fn is_no_xml(c: char) -> bool {
    c.is_control() || matches!(c, '\u{fffe}' | '\u{ffff}')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cib::parse_tickets;

    fn attributes_of<const N: usize>(attributes: [(&str, &str); N]) -> Attributes {
        attributes.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
    }

    fn merged(wanted: &Attributes, there: &Attributes) -> Option<Attributes> {
        let state = state(&Name::new("db").unwrap(), wanted, there)?;
        let tickets = parse_tickets(&format!("<tickets>{state}</tickets>")).unwrap();
        assert!(!tickets["db"].granted, "{state}");
        Some(tickets["db"].attributes.clone())
    }

    #[test]
    fn attributes_round_trip() {
        let strange = attributes_of([("a", "a \"b\" <c> & 'd' &amp;"), ("b", "\u{1}\u{ffff}"), ("c", " ")]);
        let written = merged(&strange, &attributes_of([])).unwrap();
        assert_eq!(
            written,
            attributes_of([("a", "a \"b\" <c> & 'd' &amp;"), ("b", "\u{fffd}\u{fffd}"), ("c", " ")])
        );
        assert_eq!(merged(&strange, &written), None, "nothing is left to write");
    }

    #[test]
    fn deleted_attribute_is_left_empty() {
        let there = attributes_of([("lag", "3"), ("replica", "ok")]);
        assert_eq!(
            merged(&attributes_of([("lag", "4")]), &there),
            Some(attributes_of([("lag", "4"), ("replica", "")]))
        );
        assert_eq!(merged(&attributes_of([]), &attributes_of([("lag", "")])), None);
    }

    #[test]
    fn value_that_pacemaker_would_evaluate_is_not_written() {
        let wanted = attributes_of([("build", "build++"), ("lag", "lag+=5"), ("xmlns", "urn:x")]);
        assert_eq!(merged(&wanted, &attributes_of([("lag", "3")])), Some(attributes_of([("lag", "")])));
    }

    #[test]
    fn no_attribute_name_can_grant_the_ticket() {
        let bad = attributes_of([("granted", "true"), ("x granted", "true"), ("x=\"\" granted", "true")]);
        assert_eq!(merged(&bad, &attributes_of([])), None);
        assert_eq!(
            merged(&attributes_of([("a", "1"), ("granted", "true")]), &bad),
            Some(attributes_of([("a", "1")]))
        );
    }

    #[test]
    fn names_are_bounded() {
        let many = |from: usize| (from..from + 50).map(|i| (format!("job-{i}"), "1".to_owned())).collect();
        let first: Attributes = merged(&many(0), &attributes_of([])).unwrap();
        let second = merged(&many(50), &first).unwrap();
        assert_eq!((second.len(), second["job-0"].as_str()), (NAMES_MAX, ""));
    }
}
