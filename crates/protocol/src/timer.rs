//! What a member's timers are for. Early wake-ups are harmless, so a guard, which needs both clocks, is set on one and looked at
//! again.

use crate::ids::{CohortId, MemberId, TicketName};
use crate::key::Key;
use sitegate_types::{Boot, Deadline, Guard, Now, Raw, Span, Timeouts};

/// What may be due. Of more than a slice, those that stand first here run first: the heartbeat never waits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Timer {
    /// The next heartbeat or ping.
    Heartbeat,
    /// Bootstrap and recovery ask again.
    Standing,
    /// Commands ask again.
    Commands,
    /// Commands about manual tickets ask again.
    Relay,
    /// A change of members takes its next step.
    Changes,
    /// A carry-over asks again.
    CarryOver,
    /// A membership or configuration whose proposer has gone is completed.
    Unfinished,
    /// A round sends again what was not answered.
    Round(Key),
    /// The lease of a held ticket, or whatever a site does next about a ticket.
    Ticket(TicketName),
    /// A guard with candidates behind it ends.
    Parked(TicketName),
    /// The lease of a cohort.
    Cohort(CohortId),
    /// A site is silent for so long that candidates look at what it holds.
    Silence(MemberId),
}

/// When to look at something next: the earliest of several times.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Soonest {
    pub(crate) timeouts: Timeouts,
    /// So long after the last heartbeat of a site, whenever that is.
    pub(crate) silence: Option<(MemberId, Span)>,
}

impl Soonest {
    pub(crate) fn boot(&mut self, at: Boot) {
        self.timeouts.boot = Some(self.timeouts.boot.map_or(at, |other| other.min(at)));
    }

    fn raw(&mut self, at: Raw) {
        self.timeouts.raw = Some(self.timeouts.raw.map_or(at, |other| other.min(at)));
    }

    pub(crate) fn deadline(&mut self, deadline: Deadline) {
        self.boot(deadline.boot);
        self.raw(deadline.raw);
    }

    /// The end of a guard: on the clock that still lags.
    pub(crate) fn guard(&mut self, guard: Guard, now: Now) {
        if now.boot < guard.boot {
            self.boot(guard.boot);
        } else if now.raw < guard.raw {
            self.raw(guard.raw);
        }
    }
}
