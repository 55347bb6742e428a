//! What this site knows of its fence daemon (docs/dev/protocol.md, "Heartbeats").

use sitegate_mutant::planted;
use sitegate_types::{Boot, Now, Raw, Span};

/// Longer ago than anything.
const EVER: Now = Now { boot: Boot(0), raw: Raw(0) };

/// The connection to the fence daemon. Without it nothing is acquired or renewed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct FenceLink {
    is_up: bool,
    /// Since when it owes a word: deadlines were ordered of it, and it has said nothing since. Which deadline a word is about does
    /// not matter: on their way to it orders are merged, and one who has much to do answers each late, but goes on answering.
    owes_since: Option<Now>,
}

impl FenceLink {
    pub(crate) const fn is_up(&self) -> bool {
        self.is_up
    }

    /// It answers, or does not.
    pub(crate) fn set_up(&mut self, is_up: bool) {
        *self = Self { is_up, owes_since: None };
    }

    /// Deadlines are on their way to it.
    pub(crate) fn ordered(&mut self, now: Now) {
        if planted!(MergedOrdersOwed) && self.owes_since.is_some() {
            self.owes_since = Some(EVER);
        }
        self.owes_since.get_or_insert(now);
    }

    /// It has said something.
    pub(crate) fn heard(&mut self) {
        if !(planted!(MergedOrdersOwed) && self.owes_since == Some(EVER)) {
            self.owes_since = None;
        }
    }

    /// Whether it has owed a word for longer than that.
    pub(crate) fn is_silent_for(&self, now: Now, span: Span) -> bool {
        self.owes_since.is_some_and(|since| now.since_at_most(since) > span)
    }
}
