//! The results of a site's self-tests: whether it could start its tickets, and prove that they have stopped.

use serde::{Deserialize, Serialize};
use sitegate_types::Table;

use crate::ids::{TicketName, Token};

/// The results of a site's self-tests. The default has no findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Reviews {
    /// Whether the fence daemon could not arm any ticket.
    pub cannot_arm: bool,
    /// Whether a stop has failed, and the host is reset once its other tickets are handed over.
    pub is_reset_due: bool,
    /// The tickets that have a finding.
    pub tickets: Table<TicketName, Review>,
}

/// The findings about one ticket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Review {
    /// Whether a start would fail, for instance for lack of a node or a program.
    pub is_unready: bool,
    /// Whether the last start has failed, and no operator has tested the plan since.
    pub has_failed_start: bool,
    /// Whether a failed stop has reset this host, and no operator has tested the plan since.
    pub has_reset_host: bool,
    /// Whether the cluster manager leaves the service to an operator now.
    pub is_in_maintenance: bool,
    /// Why a fence would end without a receipt.
    pub no_receipt: Option<NoReceipt>,
    /// The token whose fence lacks only a proof that will not come: a silent node's, or a stored receipt.
    pub awaits_expiry: Option<Token>,
}

/// Why a holder could not prove that it has stopped a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NoReceipt {
    /// The holder's fence daemon does not answer.
    NoFence,
    /// The holder cannot commit, so it can neither learn of a command nor release a ticket.
    Disk,
    /// An error in the holder's configuration voids its receipts.
    VoidPlan,
    /// The fence plan in force can no longer run.
    BrokenPlan,
    /// The stop keeps failing, and the holder does not reset its host.
    StopFails,
    /// A node that may run the ticket does not contact the seat, or the seat does not trust its roll.
    Nodes,
    /// The holder reports that it could give no receipt, but not why.
    Unstated,
}

impl Reviews {
    /// The findings about `ticket`.
    #[must_use]
    pub fn of(&self, ticket: &TicketName) -> Review {
        self.tickets.get(ticket).copied().unwrap_or_default()
    }
}
