//! Finds two deputies with one identity: a host and a copy of its disk. The roll would take the receipt of
//! one for that of the other.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use sitegate_fence_client::roll::{Answer, Node};
use sitegate_sans_io::roll::{HORIZON_MAX, NODES_MAX, SILENT_AFTER};

/// The header that identifies a node's host and boot. It is a header because reports cannot get more fields.
pub(crate) const HEADER: &str = "sitegate-instance";
/// Longer than a report from before a reboot can be under way.
const LATE_BY: Duration = Duration::from_secs(3);

/// The decision on a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReportDecision {
    Accept,
    /// Another instance has just reported, or may still run a ticket. The host may have rebooted.
    Wait,
    /// Another instance keeps reporting.
    Twin,
}

#[derive(Debug)]
struct Contact {
    instance: u64,
    heard: Instant,
    /// When another instance first reported.
    contested: Option<Instant>,
    /// By when the instance has fenced if it gets no more replies. Until then, a reboot looks like a copy
    /// whose original is cut off.
    fenced_by: Instant,
}

impl Contact {
    fn new(instance: u64, now: Instant) -> Self {
        Self { instance, heard: now, contested: None, fenced_by: now }
    }
}

/// The instance that represents each node.
#[derive(Debug, Default)]
pub(super) struct Twins(BTreeMap<Node, Contact>);

impl Twins {
    pub(super) fn hear(&mut self, now: Instant, node: &Node, instance: u64) -> ReportDecision {
        let is_live = |contact: &Contact| {
            now - contact.heard < Duration::from_nanos(SILENT_AFTER.as_nanos()) || now < contact.fenced_by
        };
        if self.0.len() >= NODES_MAX && !self.0.contains_key(node) {
            self.0.retain(|_, contact| is_live(contact));
        }
        let has_room = self.0.len() < NODES_MAX;
        match self.0.get_mut(node) {
            Some(contact) if contact.instance == instance => contact.heard = now,
            Some(contact) if contact.contested.is_some_and(|since| contact.heard > since + LATE_BY) => {
                contact.contested = None;
                return ReportDecision::Twin;
            }
            Some(contact) if is_live(contact) => {
                contact.contested.get_or_insert(now);
                return ReportDecision::Wait;
            }
            Some(contact) => *contact = Contact::new(instance, now),
            None if has_room => {
                self.0.insert(node.clone(), Contact::new(instance, now));
            }
            // The roll refuses such a report.
            None => {}
        }
        ReportDecision::Accept
    }

    /// `node` is about to get `answer`. The lease of a manual ticket never ends, and is not waited for.
    pub(super) fn answered(&mut self, now: Instant, node: &Node, answer: &Answer) {
        let Some(contact) = self.0.get_mut(node) else { return };
        let tenures = answer.enrolled.keys().filter_map(|ticket| answer.tenures.get(ticket));
        let spans = tenures.map(|tenure| tenure.left.plus(tenure.fence_within));
        let longest = spans.filter(|span| *span < HORIZON_MAX).max().unwrap_or_default();
        // The margin is for the drift between the clocks of seat and node.
        let fenced_by = now + Duration::from_nanos(longest.plus(longest.divided(16)).as_nanos());
        contact.fenced_by = if answer.enrolled.is_empty() { now } else { contact.fenced_by.max(fenced_by) };
    }
}

#[cfg(test)]
mod tests {
    use sitegate_fence_client::roll::Tenure;
    use sitegate_fence_client::wire::{Name, Span, Token};

    use super::ReportDecision::{Accept, Twin, Wait};
    use super::*;

    #[test]
    fn a_copy_does_not_speak_for_an_original_that_may_still_run() {
        let node = Node { name: "web".to_owned(), identity: 7 };
        let began = Instant::now();
        let db = Name::new("db").unwrap();
        let token = Token(1);
        let tenure =
            Tenure { token, is_open: true, left: Span::from_secs(40), fence_within: Span::from_secs(8) };
        let enrolled =
            Answer { version: 1, tenures: [(db.clone(), tenure)].into(), enrolled: [(db, token)].into() };
        let closed = Answer { tenures: [].into(), ..enrolled.clone() };
        for (last, waits) in [(closed, true), (Answer::default(), false)] {
            let mut twins = Twins::default();
            twins.hear(began, &node, 1);
            [&enrolled, &last].into_iter().for_each(|answer| twins.answered(began, &node, answer));
            assert_eq!(twins.hear(began + Duration::from_secs(48), &node, 2) == Wait, waits);
            assert_eq!(twins.hear(began + Duration::from_secs(52), &node, 2), Accept);
        }
    }

    #[test]
    fn a_copy_is_a_twin_and_a_reboot_is_not() {
        let node = Node { name: "web".to_owned(), identity: 7 };
        let began = Instant::now();
        let copy = [(0, 1, Accept), (1, 2, Wait), (5, 1, Accept), (20, 2, Twin)];
        let reboot = [(0, 1, Accept), (1, 2, Wait), (2, 1, Accept), (8, 2, Accept)];
        for story in [copy, reboot] {
            let mut twins = Twins::default();
            for (second, instance, verdict) in story {
                assert_eq!(
                    twins.hear(began + Duration::from_secs(second), &node, instance),
                    verdict,
                    "at {second} s"
                );
            }
        }
    }
}
