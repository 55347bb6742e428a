//! Snapshots of a member's state, for `status`, `explain`, metrics, and the simulator's checkers.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use litemap::LiteMap;

use crate::attributes::Attributes;
use crate::ids::{Ballot, CohortId, Epoch, Life, Lsn, MemberId, TicketName, Token};
use crate::membership::{Membership, Obstacle};
use crate::note::Suspension;
use crate::ownership::Ownership;
use crate::review::Reviews;
use crate::revision::Revision;
use crate::value::{Claim, Intent, StandbyMode};
use sitegate_types::{Boot, Deadline, Guard, Now, Span};

/// A member's state, apart from its tickets. It holds points in time, not countdowns, so it stays valid as
/// time passes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The member.
    pub me: MemberId,
    /// The member's life.
    pub life: Life,
    /// The member's commit count.
    pub lsn: Lsn,
    /// The epoch of identities.
    pub epoch: Epoch,
    /// Whether the member votes.
    pub standing: StandingView,
    /// Whether the member knows that its disk is stale. It then never trusts the disk, and helps no peer to recover.
    pub is_stale: bool,
    /// Whether the member votes from its own disk if too few peers answer within `recovery-wait`.
    pub may_trust_disk: bool,
    /// Why the member has suspended its renewals, if it has.
    pub suspension: Option<Suspension>,
    /// Whether the member's fence daemon answers.
    pub fence_up: bool,
    /// The results of this site's self-tests.
    pub reviews: Arc<Reviews>,
    /// The other members.
    pub peers: LiteMap<MemberId, PeerView>,
    /// Each site's standby mode.
    pub standby: LiteMap<MemberId, StandbyMode>,
    /// Whether this site is about to shut down cleanly, and so holds no leased ticket.
    pub departing: bool,
    /// When each site's last heartbeat arrived. The guards of its supported leases count from then.
    pub heartbeats: LiteMap<MemberId, Now>,
    /// The deadlines of this site's cohorts that the fence daemon has acknowledged.
    pub cohorts: LiteMap<CohortId, Deadline>,
    /// The number of registers.
    pub registers: usize,
    /// The members; `None` while they are those of the bootstrap.
    pub membership: Option<Arc<Membership>>,
    /// The condition that a membership change is waiting for.
    pub obstacle: Option<Obstacle>,
    /// The committed versions of the configuration that this member has, oldest first. The newest is missing
    /// while this member does not know that it is chosen.
    pub revisions: Vec<Arc<Revision>>,
}

impl View {
    /// The time left of `guard`; `None` if it has ended.
    #[must_use]
    pub fn remaining(&self, guard: &GuardView, now: Now) -> Option<Span> {
        let heartbeat = self.heartbeats.get(&guard.holder).filter(|_| guard.supported);
        let arrival = heartbeat.map_or(guard.arrival, |at| guard.arrival.max(*at));
        let until = Guard::after(arrival, guard.span);
        (!until.is_over(now)).then(|| until.remaining(now))
    }

    /// The deadline of this site's lease, as acknowledged by the fence daemon.
    #[must_use]
    pub fn deadline(&self, local: &LocalView) -> Option<Deadline> {
        local.cohort.map_or(local.deadline, |cohort| self.cohorts.get(&cohort).copied())
    }
}

/// Whether a member votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StandingView {
    /// The member is bootstrapping.
    Bootstrapping {
        /// The peers whose identities it has recorded so far.
        met: Vec<MemberId>,
        /// Tickets of an earlier formation that may still run at this site. Bootstrapping waits until they
        /// are fenced.
        left_over: Vec<TicketName>,
    },
    /// The member is recovering its state from peers.
    Recovering,
    /// The member was readmitted, and is waiting out the longest lease.
    Settling,
    /// The member votes.
    Voting,
    /// The other members know this member under another identity.
    Quarantined,
    /// The member was removed from the formation.
    Retired,
}

/// One peer, as seen here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// When the peer's last frame arrived.
    pub heard: Option<Boot>,
    /// Whether the peer presents an unknown identity.
    pub unknown_identity: bool,
    /// Whether the peer's current identity was readmitted.
    pub readmitted: bool,
    /// Whether the peer's clock rate is off by too much.
    pub clock_off: bool,
}

/// One ticket, as seen here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TicketView {
    /// Whether this member's formation.toml lists the ticket.
    pub listed: bool,
    /// The newest ownership that this member accepted or learnt.
    pub ownership: Ownership,
    /// Whether `ownership` is known to be chosen.
    pub chosen: bool,
    /// The newest intent that this member accepted or learnt.
    pub intent: Option<Arc<Intent>>,
    /// The ticket's attributes at each site.
    pub attributes: Vec<(MemberId, Arc<Attributes>)>,
    /// This member's guard on the ticket's lease.
    pub guard: Option<GuardView>,
    /// The candidates that wait for the guard to end.
    pub parked: Vec<MemberId>,
    /// This site's state for the ticket; `None` on an arbitrator.
    pub local: Option<Box<LocalView>>,
    /// This member's running round for the ticket.
    pub round: Option<Box<RoundView>>,
    /// The sites that claim the ticket, if it is manual.
    pub claims: Vec<(MemberId, Claim)>,
}

impl TicketView {
    /// The ticket's attributes at `site`.
    #[must_use]
    pub fn attributes_at(&self, site: MemberId) -> Option<&Attributes> {
        self.attributes.iter().find(|(of, _)| *of == site).map(|(_, attributes)| &**attributes)
    }
}

/// An acceptor's wait for a lease to expire. [`View::remaining`] returns the time left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GuardView {
    /// The lease's holder.
    pub holder: MemberId,
    /// The lease's token.
    pub token: Token,
    /// How long the guard lasts after the last arrival.
    pub span: Span,
    /// The newest arrival, not counting heartbeats while the lease is supported.
    pub arrival: Now,
    /// Whether the holder's heartbeats renew the guard.
    pub supported: bool,
}

/// A site's own state for a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalView {
    /// The stage that the site has reached.
    pub state: LocalState,
    /// The token of the site's lease, until its release is chosen.
    pub token: Option<Token>,
    /// Whether the service has not started yet, or is unhealthy.
    pub starting: bool,
    /// Whether the service is stopped, and waits for another ticket or for the `before-acquire` check.
    pub stalled: bool,
    /// Whether the site stops the service because it or a leader has failed, rather than by plan.
    pub stops_after_failure: bool,
    /// Whether the site renews the lease without a quorum.
    pub renews_itself: bool,
    /// Whether the site has lost its lease only for lack of a quorum, and is acquiring the ticket again.
    pub takes_back: bool,
    /// Whether a drill is running.
    pub drill: bool,
    /// The deadline that the fence daemon has acknowledged, unless the ticket is in a cohort.
    pub deadline: Option<Deadline>,
    /// The cohort whose deadline the ticket shares.
    pub cohort: Option<CohortId>,
    /// Whether this site has given the manual ticket up without a command, and no command has followed.
    pub evicted: bool,
    /// Whether the site declines the ticket for now, after a failed health check.
    pub resting: bool,
    /// The state of the `before-acquire` check.
    pub check: CheckState,
}

/// The stage that a site has reached with a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalState {
    /// The site does not hold the ticket.
    Idle,
    /// The site is asking the other sites whether they hold the manual ticket.
    Asking,
    /// The site held the ticket before a restart, and no quorum has confirmed that yet.
    Resuming,
    /// The site has acquired the ticket, but the fence daemon is not armed yet.
    Arming,
    /// The site holds the ticket.
    Held,
    /// The site is stopping the resources, to give the ticket up.
    Stopping,
    /// The fence plan is running.
    Fencing,
    /// The site has its receipt, but has not released the ticket yet.
    Stopped,
}

/// The state of the `before-acquire` check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckState {
    /// No check is configured.
    None,
    /// The last result is too old.
    Unknown,
    /// The check is running.
    Running,
    /// The check has passed recently.
    Passed,
    /// The check has failed recently.
    Failed,
}

/// The purpose of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundAim {
    /// To begin a lease.
    Acquire,
    /// To change a lease's terms, or widen its support.
    Renew,
    /// To resume the lease of an earlier process.
    Resume,
    /// To end a lease.
    Release,
    /// To complete whatever an earlier round has left undecided.
    Settle,
    /// To write a desired state.
    DesiredState,
}

/// A running round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundView {
    /// The round's ballot.
    pub ballot: Ballot,
    /// The round's purpose.
    pub aim: RoundAim,
    /// The members that have promised, or voted.
    pub agreed: Vec<MemberId>,
    /// Whether the round has reached phase two.
    pub accepting: bool,
    /// For each member that has parked the round: the holder whose lease it guards, and until when.
    pub leased: LiteMap<MemberId, (MemberId, Boot)>,
}

/// A lease as its holder sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseView {
    /// The lease's token.
    pub token: Token,
    /// The ballot of the terms in force.
    pub ballot: Ballot,
    /// E of the terms in force.
    pub expire: Span,
    /// The last deadline that the site has sent to its fence daemon.
    pub ordered: Deadline,
    /// While the ticket is being fenced for a release: until when the site relies on the lease.
    pub fencing_until: Option<Deadline>,
}
