//! What a member can say of itself: for `status`, `explain`, metrics, and for the checkers of the simulator.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use litemap::LiteMap;

use crate::attributes::Attributes;
use crate::ids::{Ballot, CohortId, Epoch, Life, Lsn, MemberId, TicketName, Token};
use crate::membership::{Membership, Obstacle};
use crate::note::Bar;
use crate::ownership::Ownership;
use crate::review::Reviews;
use crate::revision::Revision;
use crate::value::{Claim, Intent, StandbyMode};
use sitegate_types::{Boot, Deadline, Guard, Now, Span};

/// How one member stands, in what concerns all tickets alike. Nothing here goes on by itself: readers count from `now` as they
/// read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The member.
    pub me: MemberId,
    /// Its life.
    pub life: Life,
    /// What it has committed.
    pub lsn: Lsn,
    /// The epoch of identities.
    pub epoch: Epoch,
    /// Whether it votes.
    pub standing: StandingView,
    /// Why its heartbeats stop, if they do.
    pub bar: Option<Bar>,
    /// Whether its fence daemon answers.
    pub fence_up: bool,
    /// What this site has found out about itself.
    pub reviews: Arc<Reviews>,
    /// The others.
    pub peers: LiteMap<MemberId, PeerView>,
    /// What sites do about tickets.
    pub standby: LiteMap<MemberId, StandbyMode>,
    /// Whether this site is about to go down in order, and so holds no leased ticket.
    pub departing: bool,
    /// When the last heartbeat of each site arrived: the guards of all that is supported for it count from then.
    pub heartbeats: LiteMap<MemberId, Now>,
    /// The deadlines of this site's cohorts that the fence daemon has acknowledged.
    pub cohorts: LiteMap<CohortId, Deadline>,
    /// How many registers it keeps.
    pub registers: usize,
    /// The members; `None` while they are those of the bootstrap.
    pub membership: Option<Arc<Membership>>,
    /// What a change of members waits for.
    pub obstacle: Option<Obstacle>,
    /// The committed versions of the configuration that this member has, oldest first. The newest is missing while this member
    /// does not know that it is chosen.
    pub revisions: Vec<Arc<Revision>>,
}

impl View {
    /// What is left of `guard`; nothing if it is over.
    #[must_use]
    pub fn remaining(&self, guard: &GuardView, now: Now) -> Option<Span> {
        let heartbeat = self.heartbeats.get(&guard.holder).filter(|_| guard.supported);
        let arrival = heartbeat.map_or(guard.arrival, |at| guard.arrival.max(*at));
        let until = Guard::after(arrival, guard.span);
        (!until.is_over(now)).then(|| until.remaining(now))
    }

    /// The deadline of this site's tenure that the fence daemon has acknowledged.
    #[must_use]
    pub fn deadline(&self, local: &LocalView) -> Option<Deadline> {
        local.cohort.map_or(local.deadline, |cohort| self.cohorts.get(&cohort).copied())
    }
}

/// Whether a member votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StandingView {
    /// It has met only these of the others.
    Unborn {
        /// Met so far.
        met: Vec<MemberId>,
        /// Tickets of an earlier formation that may still run at this site. Bootstrapping waits until they are fenced.
        left_over: Vec<TicketName>,
    },
    /// It looks for witnesses.
    Recovering,
    /// It was readmitted and waits for the longest lease.
    Settling,
    /// It votes.
    Voting,
    /// The others know another identity for it.
    Quarantined,
    /// It was removed from the formation.
    Retired,
}

/// One peer, as seen here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// When it was last heard.
    pub heard: Option<Boot>,
    /// Whether it speaks with an identity that is not the formation's.
    pub stranger: bool,
    /// Whether its current identity was readmitted.
    pub readmitted: bool,
    /// Whether its clock runs off.
    pub clock_off: bool,
}

/// One ticket, as seen here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TicketView {
    /// Whether this member's formation.toml has it.
    pub listed: bool,
    /// The newest ownership that this member accepted or learnt.
    pub ownership: Ownership,
    /// Whether that is known to be chosen.
    pub chosen: bool,
    /// The newest intent that this member accepted or learnt.
    pub intent: Option<Arc<Intent>>,
    /// What is said about it at which site.
    pub attributes: Vec<(MemberId, Arc<Attributes>)>,
    /// The guard that this member keeps.
    pub guard: Option<GuardView>,
    /// Candidates that wait for its end.
    pub parked: Vec<MemberId>,
    /// What this site is doing; nothing on an arbitrator.
    pub local: Option<Box<LocalView>>,
    /// The round that this member runs about it.
    pub round: Option<Box<RoundView>>,
    /// The sites that say that they hold it, if it is a manual one.
    pub claims: Vec<(MemberId, Claim)>,
}

impl TicketView {
    /// The ticket's attributes at `site`.
    #[must_use]
    pub fn attributes_at(&self, site: MemberId) -> Option<&Attributes> {
        self.attributes.iter().find(|(of, _)| *of == site).map(|(_, attributes)| &**attributes)
    }
}

/// A guard. [`View::remaining`] says what is left of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GuardView {
    /// Whose lease.
    pub holder: MemberId,
    /// Of which tenure.
    pub token: Token,
    /// How long it lasts after the last arrival.
    pub span: Span,
    /// The newest arrival but for heartbeats that came while it was supported.
    pub arrival: Now,
    /// Whether heartbeats of the holder renew it.
    pub supported: bool,
}

/// What a site is doing about a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalView {
    /// How far it is with the ticket.
    pub state: LocalState,
    /// The token of its tenure, while there is one or its end is not told yet.
    pub token: Option<Token>,
    /// What it gates has not started yet, or is ill.
    pub starting: bool,
    /// What it gates is stopped, and waits for another ticket or for the check before acquiring.
    pub stalled: bool,
    /// Whether its deadlines need no quorum.
    pub renews_itself: bool,
    /// Whether its loss is being rehearsed.
    pub drill: bool,
    /// The deadline that the fence daemon has acknowledged, if it is the ticket's own.
    pub deadline: Option<Deadline>,
    /// The cohort whose deadline it shares.
    pub cohort: Option<CohortId>,
    /// Whether this site has given the manual ticket up without a command, and no command has followed.
    pub evicted: bool,
    /// Whether it rests after a failed health check.
    pub resting: bool,
    /// The check before acquiring.
    pub check: CheckState,
}

/// Where a site stands with a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalState {
    /// It does not hold it.
    Idle,
    /// It asks the other sites whether they hold a manual ticket.
    Asking,
    /// It held it before a restart, and has no quorum for that yet.
    Resuming,
    /// It has acquired it, and the fence daemon is not armed yet.
    Arming,
    /// It holds it.
    Held,
    /// It gives it up, and the resources stop.
    Stopping,
    /// The fence plan runs.
    Fencing,
    /// It has its receipt, and has not released the ticket.
    Stopped,
}

/// What is known of the check before acquiring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckState {
    /// There is none.
    None,
    /// Its last result is too old.
    Unknown,
    /// It is under way.
    Running,
    /// It has passed lately.
    Passed,
    /// It has failed lately.
    Failed,
}

/// What a round is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundAim {
    /// A new tenure.
    Acquire,
    /// Other terms or wider support for a tenure.
    Renew,
    /// The tenure of an earlier process.
    Resume,
    /// The end of a tenure.
    Release,
    /// Whatever an earlier round has left open.
    Settle,
    /// A desired state.
    Wish,
}

/// A round under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundView {
    /// Its ballot.
    pub ballot: Ballot,
    /// What for.
    pub aim: RoundAim,
    /// Who has promised, or voted.
    pub agreed: Vec<MemberId>,
    /// Whether it asks for votes already.
    pub accepting: bool,
    /// Who guards whose lease against it, and until when.
    pub leased: LiteMap<MemberId, (MemberId, Boot)>,
}

/// The lease of a tenure that a site renews, as it counts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseView {
    /// Of the tenure.
    pub token: Token,
    /// Of the value in force.
    pub ballot: Ballot,
    /// E of the value in force.
    pub expire: Span,
    /// The deadline that it ordered its fence daemon to keep.
    pub ordered: Deadline,
    /// While it is fenced to be given up: until when it counts on the lease.
    pub fencing_until: Option<Deadline>,
}
