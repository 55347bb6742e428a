//! A member's timers. An early wake-up is harmless, so the timer for a guard, which needs both clocks, is set
//! on one clock and then checked again.

use crate::ids::{CohortId, MemberId, TicketName};
use crate::key::Key;
use sitegate_types::{Boot, Deadline, Guard, Now, Raw, Span, Timeouts};

/// A timer. If more than a slice are due, they run in the order of these variants, so the heartbeat never
/// waits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Timer {
    /// The next heartbeat or ping.
    Heartbeat,
    /// Repeats the requests of bootstrap and recovery.
    Standing,
    /// Retries pending commands.
    Commands,
    /// Retries pending commands for manual tickets.
    Relay,
    /// Takes the next step of a change of members.
    Changes,
    /// Repeats the requests of a carry-over.
    CarryOver,
    /// Completes a membership or configuration whose proposer has gone.
    Unfinished,
    /// Resends a round's unanswered messages.
    Round(Key),
    /// A ticket's deadline, or this site's next action for the ticket.
    Ticket(TicketName),
    /// The end of a guard that has parked candidates.
    Parked(TicketName),
    /// A cohort's deadline.
    Cohort(CohortId),
    /// A site has been silent so long that candidates check its tickets.
    Silence(MemberId),
}

/// The next wake-up: the earliest of several times.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Soonest {
    pub(crate) timeouts: Timeouts,
    /// Also wake up once this site has sent no heartbeat for this long.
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

    /// Wakes up at the end of `guard`, on the clock that has not reached it yet.
    pub(crate) fn guard(&mut self, guard: Guard, now: Now) {
        if now.boot < guard.boot {
            self.boot(guard.boot);
        } else if now.raw < guard.raw {
            self.raw(guard.raw);
        }
    }
}
