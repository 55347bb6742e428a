//! The orders to a site's fence daemon, and the events from it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{CohortId, TicketName, Token};
use sitegate_types::{Arming, Deadline};

/// An order to the fence daemon. Each gets a reply, except for an `Extend` that is superseded in transit or
/// whose request fails.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Order {
    /// Fence the resource at the deadline, unless that is extended. The reply comes once this is durable.
    Arm(Arming),
    /// Set deadlines, later or earlier.
    Extend(Vec<Extension>),
    /// Run the start hook.
    Start(TicketName, Token),
    /// Run the stop hook.
    Stop(TicketName, Token),
    /// Run the fence plan, and reply with the receipt.
    Fence(TicketName, Token, FenceReason),
}

/// One deadline for a number of tickets.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Extension {
    /// The deadline to set.
    pub deadline: Deadline,
    /// The tickets' cohort, if they form one.
    pub cohort: Option<CohortId>,
    /// The tickets that get the deadline.
    pub tickets: Tickets,
}

/// Tickets, each with the token of its lease. The list is shared, because a large cohort reuses it for many
/// deadlines.
pub type Tickets = Arc<Vec<(TicketName, Token)>>;

/// Why resources are fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FenceReason {
    /// The site releases the ticket in an orderly way.
    Release,
    /// The lease has expired.
    Lost,
    /// The site daemon does not know what runs.
    Unknown,
    /// An operator attested the site dead.
    Attested,
    /// The health check failed.
    Unhealthy,
    /// The ticket is revoked, and the `stop` hook is skipped.
    Revoked,
}

/// A reply or notice from the fence daemon.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FenceEvent {
    /// The fence daemon is connected, and its resources are in these states. Sent for every connection.
    Up(Vec<FenceReport>),
    /// The connection to the fence daemon is lost.
    Down,
    /// The resource is armed: it will be fenced at the deadline, unless that is extended.
    Armed(Arming),
    /// The resource is armed and has no start hook, so it counts as started.
    Ready(Arming),
    /// The fence daemon refuses to arm the resource.
    ArmRefused(TicketName, Token),
    /// The reply to `Extend`. Several orders may have been merged in transit, keeping only each ticket's last
    /// deadline.
    Extended {
        /// The deadlines that are now in force.
        taken: Vec<Extension>,
        /// The tickets that keep their previous deadlines.
        refused: Vec<(TicketName, Token)>,
    },
    /// The start hook has ended; true if it succeeded.
    Started(TicketName, Token, bool),
    /// The stop hook has ended; true if it succeeded.
    Stopped(TicketName, Token, bool),
    /// Nothing runs under this token or a smaller one.
    Receipt(TicketName, Token),
    /// All levels of the plan have failed. The fence daemon keeps trying.
    Failing(TicketName, Token),
    /// Whether the service is running although it is unarmed. While it is, it is being fenced again.
    Stray(TicketName, bool),
}

/// The state of one resource at the fence daemon.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FenceReport {
    /// The resource's ticket.
    pub ticket: TicketName,
    /// The token and deadline that the resource is armed with.
    pub armed: Option<(Token, Deadline)>,
    /// The token that is being fenced.
    pub fencing: Option<Token>,
    /// The token of the last receipt.
    pub receipt: Option<Token>,
}

impl FenceReport {
    /// Whether a token is being fenced again after its receipt.
    #[must_use]
    pub fn is_stray(&self) -> bool {
        self.fencing.is_some() && self.fencing <= self.receipt
    }
}

impl From<FenceReason> for sitegate_types::Reason {
    fn from(reason: FenceReason) -> Self {
        let word = match reason {
            FenceReason::Release => "release",
            FenceReason::Revoked => "revoked",
            FenceReason::Lost => "lost",
            FenceReason::Unknown => "unknown",
            FenceReason::Attested => "attested",
            FenceReason::Unhealthy => "unhealthy",
        };
        Self::new(word).unwrap_or_else(|_| unreachable!("these words are reasons"))
    }
}
