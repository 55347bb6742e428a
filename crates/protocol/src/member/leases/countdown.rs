//! The deadline of what is armed: what was ordered of the fence daemon, and what it has taken.

use sitegate_types::{Boot, Deadline, Raw};

/// Has passed, whatever the time.
const NEVER: Deadline = Deadline { boot: Boot(0), raw: Raw(0) };

/// The deadline of a tenure, or of a cohort of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Countdown {
    /// The deadline last ordered.
    ordered: Deadline,
    /// The deadline that the fence daemon has acknowledged; `None` until it is armed.
    acknowledged: Option<Deadline>,
}

impl Countdown {
    /// Nothing is ordered yet.
    pub(crate) const fn new() -> Self {
        Self { ordered: NEVER, acknowledged: None }
    }

    /// Until when the site holds: what the fence daemon has acknowledged.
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

    /// The deadline last ordered; the fence daemon may not have taken it yet.
    pub(crate) const fn ordered(&self) -> Deadline {
        self.ordered
    }

    /// Whether the fence daemon has taken the deadline last ordered.
    pub(crate) fn is_settled(&self) -> bool {
        self.acknowledged == Some(self.ordered)
    }

    /// This deadline is on its way to the fence daemon.
    pub(crate) const fn order(&mut self, deadline: Deadline) {
        self.ordered = deadline;
    }

    /// The fence daemon has taken over this deadline; a later one may be on its way to it.
    pub(crate) const fn acknowledge(&mut self, deadline: Deadline) {
        self.acknowledged = Some(deadline);
    }

    /// The fence daemon says that it is armed until then.
    pub(crate) const fn armed_until(&mut self, deadline: Deadline) {
        *self = Self { ordered: deadline, acknowledged: Some(deadline) };
    }
}
