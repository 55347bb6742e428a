//! The events that a member records in the journal and the log.

use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{Ballot, Epoch, Incarnation, MemberId, TicketName, Token};
use crate::membership::Membership;
use crate::ownership::FreeReason;
use crate::revision::Revision;
use crate::value::{Intent, StandbyMode};
use sitegate_types::{Deadline, Span};

/// An event for the journal and the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Note {
    /// The formation is bootstrapped.
    Bootstrapped,
    /// This member is recovering its state from peers before it votes.
    Recovering,
    /// This member has recovered its state from enough peers.
    Recovered,
    /// Too few peers answered in time, so this member trusts its own disk.
    TrustsDisk {
        /// How many peers with complete state answered.
        answered: u8,
        /// How many were needed.
        needed: u8,
    },
    /// This member has begun to vote.
    Voting,
    /// The other members know this member under another identity.
    Quarantined,
    /// The formation's identities have changed.
    EpochChanged(Epoch),
    /// A peer has connected with an unknown identity.
    UnknownIdentity(MemberId),
    /// A peer has restarted.
    PeerRestarted(MemberId, Incarnation),
    /// A peer has lost state that it had reported earlier.
    PeerRolledBack(MemberId),
    /// Peers have seen a later state of this member. It restarts and recovers from them.
    RolledBack,
    /// A peer's clock rate is off by this many parts per million.
    ClockOff(MemberId, i64),
    /// The `before-acquire` check failed.
    CheckFailed(TicketName),
    /// This site tries to acquire the ticket.
    Candidate(TicketName, Ballot),
    /// This site proposes a lease that follows the lease with this token, and has this proof that it has
    /// ended. The note is for the `start` hook, and is not journalled.
    Follows(TicketName, Token, FreeReason),
    /// The check has passed, and a majority has voted for this site.
    Acquired(TicketName, Token),
    /// This site holds the ticket, and its fence daemon is armed.
    Held(TicketName, Token, Deadline),
    /// This site holds the ticket again after a restart of the daemon, under the same token.
    Resumed(TicketName, Token),
    /// The lease has expired.
    Lost(TicketName, Token),
    /// This site is giving the ticket up.
    Relinquishing(TicketName, Token, GiveUp),
    /// The ticket's resources have stopped at this site.
    Fenced(TicketName, Token),
    /// All levels of the fence plan have failed.
    FenceFailing(TicketName, Token),
    /// The release is chosen.
    Released(TicketName, Token),
    /// A new desired state is chosen.
    Intent(TicketName, Arc<Intent>),
    /// A site's standby mode is chosen.
    Standby(MemberId, StandbyMode),
    /// Too many takeovers: the next start is delayed.
    Flapping(TicketName),
    /// The start hook failed.
    StartFailed(TicketName, Token),
    /// The health check failed too often.
    Unhealthy(TicketName, Token),
    /// No other site would take the ticket, so this site restarts its resources.
    RestartsHere(TicketName, Token),
    /// This site has suspended its renewals.
    RenewalsSuspended(Suspension),
    /// This site has resumed its renewals.
    Unbarred,
    /// This member has parked a candidate until another site's lease expires.
    Parked(TicketName, MemberId, Span),
    /// This site takes a manual ticket that no other site holds.
    Taken(TicketName, Token),
    /// Two sites hold a manual ticket at once.
    GrantedTwice(TicketName, MemberId, MemberId),
    /// This member has entered and stored a new epoch with these members.
    Membership(Arc<Membership>),
    /// This member was removed from the formation. It fences what it runs and takes no further part.
    Retired,
    /// This version of the configuration is in force. A new process reports it again.
    Configured(Arc<Revision>),
    /// This site stops renewing the lease, to rehearse a failover.
    DrillBegan(TicketName, Token),
    /// The drill is cancelled: this site keeps the ticket, or takes it back.
    DrillCancelled(TicketName, Token),
}

/// Why a holder gives a ticket up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum GiveUp {
    /// The ticket was revoked.
    Revoked,
    /// The ticket was moved.
    Vacate,
    /// The site goes on standby.
    Standby,
    /// The health check or the start hook failed.
    Unhealthy,
    /// The ticket is no longer configured here.
    Unconfigured,
    /// Another site has taken the manual ticket later.
    GrantedTwice,
    /// The site no longer meets a prerequisite.
    Unmet,
    /// The ticket's leader is being stopped here, or is not held here.
    Follows,
    /// Another ticket did not stop, so the host is about to be reset.
    Reset,
}

/// Why a holder suspends its renewals, and sends pings in place of heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Suspension {
    /// No commit has finished within a quarter of the smallest E.
    Disk,
    /// The fence daemon does not answer.
    Fence,
    /// No majority has answered for half of the smallest E.
    Unheard,
}
