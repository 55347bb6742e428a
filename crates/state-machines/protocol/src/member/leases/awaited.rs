//! A site's state for a ticket that other tickets wait for.

use alloc::collections::{BTreeMap, BTreeSet};

use sitegate_types::{Boot, Now};

use super::watch::Watch;
use crate::ids::{MemberId, Nonce, TicketName, Token};

/// The state kept for a ticket that has dependents, or that another site has asked about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Awaited {
    /// The state that the dependents last saw: the ticket's presence here, and its token while some site
    /// holds it.
    pub(crate) seen: Option<(Presence, Option<Token>)>,
    /// Whether the followers have been woken for a revoke with `--no-stop`.
    pub(crate) skips_stop: bool,
    /// The follower that was last found running. The next search begins there, so that thousands of followers
    /// are passed only once.
    pub(crate) follower: usize,
    /// The open `StartedAsk` request to the ticket's holder.
    pub(crate) inquiry: Option<Inquiry>,
    /// The send time of the last request that the holder answered, and the token under which it had started.
    pub(crate) answer: Option<(Now, Token)>,
    /// The newest request of each site that waits for the ticket to start here.
    pub(crate) askers: BTreeMap<MemberId, (Nonce, Now)>,
    /// The essential followers, if the ticket is the head of a group.
    pub(super) group: Watch,
    /// The sites to which this one has repeated an automatic move, each with its life and this site's lease at that time.
    pub(super) returns: BTreeMap<MemberId, (Option<Nonce>, Token)>,
}

/// The question whether a ticket has started at another site. It is repeated until it is answered.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Inquiry {
    pub(crate) since: Boot,
    /// When the question was last sent, and the token of the lease that it was about.
    pub(crate) sent: Option<(Boot, Token)>,
    /// The tickets that wait for the answer.
    pub(crate) waiting: BTreeSet<TicketName>,
}

/// A ticket's state at this site, as far as it matters to its dependents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Presence {
    /// This site does not hold the ticket.
    Absent,
    /// An earlier life held the ticket, and this one may resume it.
    Resuming,
    /// The ticket is held, but has not started or is unhealthy.
    Starting,
    /// The ticket is held, and has started.
    Running,
    /// The ticket is about to stop, or has stopped, and starts again under the same lease.
    Restarting,
    /// The ticket is about to stop, for a release.
    Stopping,
    /// The ticket's lease is over.
    Lost,
}
