//! Finds two deputies with one identity: a host and a copy of its disk. The roll would take the receipt of one for that of the other.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use sitegate_fence_client::roll::Node;
use sitegate_sans_io::roll::{NODES_MAX, SILENT_AFTER};

/// Carries what tells a node's hosts and boots apart. A header, because reports cannot get more fields.
pub(crate) const HEADER: &str = "sitegate-instance";
/// Longer than a report from before a reboot can be under way.
const LATE_BY: Duration = Duration::from_secs(3);

/// What to do with a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    /// Another instance has just reported. The host may have rebooted.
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
}

/// The instance that speaks for each node.
#[derive(Debug, Default)]
pub(super) struct Twins(BTreeMap<Node, Contact>);

impl Twins {
    pub(super) fn hear(&mut self, now: Instant, node: &Node, instance: u64) -> Verdict {
        let is_live = |contact: &Contact| now - contact.heard < Duration::from_nanos(SILENT_AFTER.as_nanos());
        if self.0.len() >= NODES_MAX && !self.0.contains_key(node) {
            self.0.retain(|_, contact| is_live(contact));
        }
        let has_room = self.0.len() < NODES_MAX;
        match self.0.get_mut(node) {
            Some(contact) if contact.instance == instance => contact.heard = now,
            Some(contact) if contact.contested.is_some_and(|since| contact.heard > since + LATE_BY) => {
                contact.contested = None;
                return Verdict::Twin;
            }
            Some(contact) if is_live(contact) => {
                contact.contested.get_or_insert(now);
                return Verdict::Wait;
            }
            Some(contact) => *contact = Contact { instance, heard: now, contested: None },
            None if has_room => {
                self.0.insert(node.clone(), Contact { instance, heard: now, contested: None });
            }
            // The roll refuses it.
            None => {}
        }
        Verdict::Accept
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Accept, Twin, Wait};
    use super::*;

    #[test]
    fn a_copy_is_a_twin_and_a_reboot_is_not() {
        let (node, began) = (Node { name: "web".to_owned(), identity: 7 }, Instant::now());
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
