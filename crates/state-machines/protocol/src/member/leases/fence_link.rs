//! The state of this site's connection to its fence daemon (docs/dev/protocol.md, "Heartbeats").

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Raw, Span};

/// A time before any clock reading.
const EVER: Now = Now { boot: Boot(0), raw: Raw(0) };

/// The connection to the fence daemon. Without it, nothing is acquired or renewed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct FenceLink {
    is_up: bool,
    /// Since when deadlines have been outstanding without any message from the fence daemon. Any message
    /// counts: orders are merged in transit, and a busy fence daemon answers late but keeps answering.
    owes_since: Option<Now>,
}

impl FenceLink {
    pub(crate) const fn is_up(&self) -> bool {
        self.is_up
    }

    /// Records whether the fence daemon is connected.
    pub(crate) fn set_up(&mut self, is_up: bool) {
        *self = Self { is_up, owes_since: None };
    }

    /// Notes that deadlines were sent to the fence daemon.
    pub(crate) fn ordered(&mut self, now: Now) {
        if planted!(MergedOrdersOwed) && self.owes_since.is_some() {
            self.owes_since = Some(EVER);
        }
        self.owes_since.get_or_insert(now);
    }

    /// Notes a message from the fence daemon.
    pub(crate) fn heard(&mut self) {
        if !(planted!(MergedOrdersOwed) && self.owes_since == Some(EVER)) {
            self.owes_since = None;
        }
    }

    /// Whether a reply has been outstanding for longer than `span`.
    pub(crate) fn is_silent_for(&self, now: Now, span: Span) -> bool {
        self.owes_since.is_some_and(|since| now.since_at_most(since) > span)
    }
}
