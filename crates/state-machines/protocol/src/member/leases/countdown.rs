//! The deadline of an armed lease: as sent to the fence daemon, and as acknowledged by it.

use sitegate_types::{Boot, Deadline, Raw};

/// A deadline that has always passed.
const NEVER: Deadline = Deadline { boot: Boot(0), raw: Raw(0) };

/// The deadline of a lease, or of a cohort.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Countdown {
    /// The deadline last ordered.
    ordered: Deadline,
    /// The deadline that the fence daemon has acknowledged; `None` until the lease is armed.
    acknowledged: Option<Deadline>,
}

impl Countdown {
    /// A countdown for which nothing is ordered yet.
    pub(crate) const fn new() -> Self {
        Self { ordered: NEVER, acknowledged: None }
    }

    /// The effective deadline: the acknowledged one, or the ordered one before the lease is armed.
    pub(crate) fn deadline(&self) -> Deadline {
        self.acknowledged.unwrap_or(self.ordered)
    }

    pub(crate) const fn is_armed(&self) -> bool {
        self.acknowledged.is_some()
    }

    /// The deadline that the fence daemon has acknowledged.
    pub(crate) const fn acknowledged(&self) -> Option<Deadline> {
        self.acknowledged
    }

    /// The deadline last ordered. The fence daemon may not have acknowledged it yet.
    pub(crate) const fn ordered(&self) -> Deadline {
        self.ordered
    }

    /// Whether the fence daemon has acknowledged the deadline last ordered.
    pub(crate) fn is_settled(&self) -> bool {
        self.acknowledged == Some(self.ordered)
    }

    /// Notes that this deadline was sent to the fence daemon.
    pub(crate) const fn order(&mut self, deadline: Deadline) {
        self.ordered = deadline;
    }

    /// Notes that the fence daemon has acknowledged this deadline. A later one may be in transit.
    pub(crate) const fn acknowledge(&mut self, deadline: Deadline) {
        self.acknowledged = Some(deadline);
    }

    /// Notes that the fence daemon is armed until `deadline`.
    pub(crate) const fn armed_until(&mut self, deadline: Deadline) {
        *self = Self { ordered: deadline, acknowledged: Some(deadline) };
    }
}
