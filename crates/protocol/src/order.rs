//! What a site's fence daemon is told, and what it says.

use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{CohortId, TicketName, Token};
use sitegate_types::{Arming, Deadline};

/// What the fence daemon should do. It answers each, but for deadlines: those that are overtaken by others on their way to it, or
/// fail with the request that bore them, are answered by nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Order {
    /// Fence at the deadline unless extended. Durable before it is answered.
    Arm(Arming),
    /// Set deadlines, later or earlier.
    Extend(Vec<Extension>),
    /// Run the start hook.
    Start(TicketName, Token),
    /// Run the stop hook.
    Stop(TicketName, Token),
    /// Run the plan; answer with the receipt.
    Fence(TicketName, Token, FenceReason),
}

/// One deadline for a number of tickets.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Extension {
    /// The deadline to set.
    pub deadline: Deadline,
    /// The cohort that the tickets are, if they are one.
    pub cohort: Option<CohortId>,
    /// For which.
    pub tickets: Tickets,
}

/// Tickets, each with the token of its tenure. Shared: that of a large cohort is the same for many deadlines.
pub type Tickets = Arc<Vec<(TicketName, Token)>>;

/// Why resources are fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FenceReason {
    /// Graceful: the ticket is given up.
    Release,
    /// The lease ran out.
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

/// What the fence daemon says.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum FenceEvent {
    /// It answers, and this is how its resources stand. Said at every connection.
    Up(Vec<FenceReport>),
    /// It does not answer.
    Down,
    /// It will fence at the deadline unless it is extended.
    Armed(Arming),
    /// The same of a resource that has nothing to start: it counts as started.
    Ready(Arming),
    /// It refuses to arm.
    ArmRefused(TicketName, Token),
    /// Its word about deadlines: on their way to it several orders may have become one, of which only the last deadline of each
    /// ticket counts.
    Extended {
        /// In force from now on.
        taken: Vec<Extension>,
        /// Not in force: for these tickets it goes on by what it had taken before.
        refused: Vec<(TicketName, Token)>,
    },
    /// The start hook has ended, well or not.
    Started(TicketName, Token, bool),
    /// The stop hook has ended, well or not.
    Stopped(TicketName, Token, bool),
    /// Under this token, or a smaller one, nothing runs.
    Receipt(TicketName, Token),
    /// All levels of the plan failed; it goes on trying.
    Failing(TicketName, Token),
    /// Whether the service runs although nothing is armed. While it does, it is being fenced again.
    Stray(TicketName, bool),
}

/// How one resource of the fence daemon stands.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FenceReport {
    /// Which.
    pub ticket: TicketName,
    /// What it is armed with.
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
