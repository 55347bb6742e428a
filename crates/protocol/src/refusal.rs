//! Why a site does not take a ticket: asked by others, and shown.

use serde::{Deserialize, Serialize};

/// Why a site does not take a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Refusal {
    /// The ticket is not in its configuration.
    NotConfigured,
    /// It is on standby.
    Standby,
    /// Its health check failed not long ago.
    Resting,
    /// Its check before acquiring failed.
    CheckFailed,
    /// It has no fence daemon.
    NoFence,
    /// It is not voting (unborn, recovering, quarantined).
    NotVoting,
    /// What is said about the ticket there keeps it from that.
    Unmet,
    /// A ticket that this one depends on has not started, or is held elsewhere. Since version 5 of the wire.
    Dependency,
}
