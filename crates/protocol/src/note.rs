//! What a member wants the journal and the log to know.

use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ids::{Ballot, Epoch, Incarnation, MemberId, TicketName, Token};
use crate::membership::Membership;
use crate::revision::Revision;
use crate::value::{Intent, StandbyMode};
use sitegate_types::{Deadline, Span};

/// Something worth writing down: for the journal and the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Note {
    /// All members have met.
    Born,
    /// Looks for witnesses before it votes.
    Recovering,
    /// Has found enough witnesses.
    Recovered,
    /// Found too few witnesses in time and trusts its disk.
    TrustsDisk {
        /// How many had answered for certain.
        answered: u8,
        /// How many it takes.
        needed: u8,
    },
    /// Votes.
    Voting,
    /// The others know another identity for this member.
    Quarantined,
    /// The formation's identities have changed.
    EpochChanged(Epoch),
    /// A member is heard under an identity that is not the formation's.
    Stranger(MemberId),
    /// A member has restarted.
    PeerRestarted(MemberId, Incarnation),
    /// A member has forgotten what it had told.
    PeerRolledBack(MemberId),
    /// The others remember more of this member than it does itself: it starts again and looks for witnesses.
    RolledBack,
    /// A member's clock runs off by so many parts per million.
    ClockOff(MemberId, i64),
    /// The check before acquiring failed.
    CheckFailed(TicketName),
    /// Tries to acquire.
    Candidate(TicketName, Ballot),
    /// The check passed, a majority agreed.
    Acquired(TicketName, Token),
    /// Holds it; the fence daemon is armed.
    Held(TicketName, Token, Deadline),
    /// Holds it again after a restart of the daemon, under the same token.
    Resumed(TicketName, Token),
    /// The lease ran out.
    Lost(TicketName, Token),
    /// Gives it up.
    Relinquishing(TicketName, Token, GiveUp),
    /// Nothing runs any more.
    Fenced(TicketName, Token),
    /// All levels failed.
    FenceFailing(TicketName, Token),
    /// The release is chosen.
    Released(TicketName, Token),
    /// An intent is chosen.
    Intent(TicketName, Arc<Intent>),
    /// A site's standby is chosen.
    Standby(MemberId, StandbyMode),
    /// Too many takeovers: the next start is delayed.
    Flapping(TicketName),
    /// The start hook failed.
    StartFailed(TicketName, Token),
    /// The health check failed too often.
    Unhealthy(TicketName, Token),
    /// No other site takes it: restarts it here.
    RestartsHere(TicketName, Token),
    /// Stops its heartbeats.
    Barred(Bar),
    /// Sends heartbeats again.
    Unbarred,
    /// Guards another's lease; parks this candidate.
    Parked(TicketName, MemberId, Span),
    /// The other sites do not hold it: this one takes a manual ticket.
    Taken(TicketName, Token),
    /// Two sites hold a manual ticket at once.
    GrantedTwice(TicketName, MemberId, MemberId),
    /// This member lives in a new epoch with these members, and has stored them.
    Membership(Arc<Membership>),
    /// This member was removed from the formation. It fences what it runs and takes no further part.
    Retired,
    /// This version of the configuration is in force. A new process reports it again.
    Configured(Arc<Revision>),
    /// Stops renewing, to rehearse a failover.
    DrillBegan(TicketName, Token),
    /// Keeps the ticket, or takes it back.
    DrillCancelled(TicketName, Token),
}

/// Why a holder gives a ticket up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum GiveUp {
    /// Revoked.
    Revoked,
    /// Moved.
    Vacate,
    /// Its site goes on standby.
    Standby,
    /// Its health check or start hook failed.
    Unhealthy,
    /// The ticket is no longer configured here.
    Unconfigured,
    /// Another site has got it later: a manual one.
    GrantedTwice,
    /// What is said about it here forbids it.
    Unmet,
    /// The ticket that it is held with is being stopped here, or is not held here.
    Follows,
    /// Another ticket did not stop, so the host is about to be reset.
    Reset,
}

/// Why a holder's heartbeats stop: it sends pings instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Bar {
    /// No commit within a quarter of the smallest E.
    Disk,
    /// The fence daemon does not answer.
    Fence,
    /// No majority of answers for half the smallest E.
    Unheard,
}
