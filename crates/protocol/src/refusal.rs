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

impl Refusal {
    /// The first reason of all that there are, as a site knows itself.
    pub(crate) const fn of(
        votes: bool,
        configured: bool,
        online: bool,
        resting: bool,
        fence_up: bool,
    ) -> Option<Self> {
        match (votes, configured, online, resting, fence_up) {
            (false, ..) => Some(Self::NotVoting),
            (_, false, ..) => Some(Self::NotConfigured),
            (_, _, false, ..) => Some(Self::Standby),
            (.., true, _) => Some(Self::Resting),
            (.., false) => Some(Self::NoFence),
            _ => None,
        }
    }
}
