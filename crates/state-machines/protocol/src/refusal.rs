//! The reasons for which a site declines a ticket, as sent to other members and shown to users.

use serde::{Deserialize, Serialize};

/// Why a site declines a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TicketRefusal {
    /// The ticket is not in the site's configuration.
    NotConfigured,
    /// The site is on standby.
    Standby,
    /// The site's health check failed recently.
    Resting,
    /// The site's `before-acquire` check failed.
    CheckFailed,
    /// The site's fence daemon is not connected.
    NoFence,
    /// The site is not voting: it is bootstrapping, recovering or in quarantine.
    NotVoting,
    /// The site fails a prerequisite.
    Unmet,
    /// A ticket that this one depends on has not started, or is held elsewhere. Since version 5 of the wire.
    Dependency,
}
