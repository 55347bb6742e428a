//! Gives the site time to hand its other tickets over before a failed stop resets the host.
//!
//! The failure of the level before the reset is held back, for no longer than that level's limit. To the
//! deadman the level has merely used its time, so the plan's worst case stays as it is.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use sitegate_deadman::ActionError;
use sitegate_deadman::{Deadman, RunId, State};
use sitegate_types::{Deadline, Name, Notice, Now, Span};

/// How long the site gets to release a ticket after its receipt. If that is too short, the ticket fails over
/// when its lease expires.
const RELEASE_TAKES: Span = Span::from_secs(1);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct HandOver {
    /// The limits of the running levels whose failure resets the host.
    limits: BTreeMap<RunId, Deadline>,
    failures: Vec<Failure>,
    /// The resources whose receipts the reset waits for.
    awaited: BTreeSet<Name>,
    /// When the site will have had time to release the last awaited resource.
    released_by: Option<Deadline>,
}

/// The failure of a level that the deadman does not know of yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Failure {
    pub(super) resource: Name,
    pub(super) run: RunId,
    pub(super) why: String,
    since: Now,
    until: Deadline,
}

impl HandOver {
    pub(super) fn level_begins(&mut self, run: RunId, until: Deadline) {
        self.limits.insert(run, until);
    }

    pub(super) fn cancel(&mut self, run: RunId) {
        self.limits.remove(&run);
    }

    /// Takes the end of a level. Returns whether its `failure` is held back.
    pub(super) fn holds_back(
        &mut self,
        now: Now,
        (resource, run): (&Name, RunId),
        failure: Option<&ActionError>,
        deadman: &Deadman,
    ) -> bool {
        let until = self.limits.remove(&run).filter(|until| until.remaining(now) > RELEASE_TAKES);
        let (Some(until), Some(why)) = (until, failure) else { return false };
        let is_first = self.failures.is_empty();
        if is_first {
            let in_use = deadman.views().filter(|(_, view)| view.state != State::Unarmed);
            self.awaited = in_use.map(|(name, _)| name.clone()).collect();
            self.released_by = None;
        }
        self.awaited.remove(resource);
        if is_first && self.awaited.is_empty() {
            return false;
        }
        self.failures.push(Failure {
            resource: resource.clone(),
            run,
            why: why.clone().into(),
            since: now,
            until,
        });
        true
    }

    pub(super) fn notice(&mut self, notice: &Notice) {
        if matches!(notice, Notice::Receipt(_) | Notice::FenceFailed { .. }) {
            self.awaited.remove(notice.resource());
        }
    }

    /// When [`take_due`](Self::take_due) has something to do.
    pub(super) fn timeouts(&self) -> impl Iterator<Item = Deadline> {
        self.failures.iter().map(|failure| match self.released_by {
            Some(released) => released.earlier(failure.until),
            None if self.awaited.is_empty() => failure.since.after(Span::ZERO),
            None => failure.until,
        })
    }

    /// Removes and returns the failures that can be held back no longer.
    pub(super) fn take_due(&mut self, now: Now) -> Vec<Failure> {
        if self.awaited.is_empty() && !self.failures.is_empty() {
            self.released_by.get_or_insert(now.after(RELEASE_TAKES));
        }
        let is_released = self.released_by.is_some_and(|released| released.has_passed(now));
        self.failures.extract_if(.., |failure| is_released || failure.until.has_passed(now)).collect()
    }
}
