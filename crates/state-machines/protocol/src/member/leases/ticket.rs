//! A site's local state for each of its tickets (docs/dev/protocol.md, "A site's ticket").

use alloc::boxed::Box;
use alloc::vec::Vec;

use sitegate_types::{Boot, Deadline, Now, Table};

use super::awaited::Awaited;
use super::flapping::Retreat;
use super::poll::Poll;
use super::tenure::Tenure;
use crate::event::CheckId;
use crate::ids::{Ballot, MemberId, Nonce, TicketName, Token};
use crate::member::manual::state::Manual;
use crate::message::RequestId;
use crate::note::GiveUp;
use crate::order::{FenceReason, FenceReport};
use crate::touched::Touched;

/// The local state of all tickets. It tracks changes, so that heartbeats and invariant checkers can skip the
/// other tickets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Locals {
    /// Boxed, because the table has spare capacity and a `Local` is large.
    of: Table<TicketName, Box<Local>>,
    loose: Table<TicketName>,
    pub(crate) touched: Touched,
}

/// A site's state in memory for one ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Local {
    pub(crate) state: State,
    /// The newest token that the fence daemon gave a receipt for.
    pub(crate) receipt: Option<Token>,
    /// A token that this process proposed and never armed: nothing runs under it.
    pub(crate) never_armed: Option<Token>,
    /// The token of the last lease before `never_armed`, if the ticket had prerequisites then.
    pub(crate) preceding: Option<Token>,
    /// The token of a lease of this site that its peers know and its own register lacks. An earlier life
    /// proposed it.
    pub(crate) reported_token: Option<Token>,
    /// Whether the service was running when the site lost the lease for lack of quorum or in a drill, and the
    /// register still names this site.
    pub(crate) lapsed: bool,
    /// The token of a lease whose release counts as a takeover, although the service had not failed. The count goes back if
    /// this site is the next holder. That next lease inherits the mark until it is armed, so a failover still counts if the
    /// site turns out to be unable to run the ticket.
    pub(crate) counted_loss: Option<Token>,
    /// Until when a failed `before-acquire` check does not make the site release a lease from before its crash.
    pub(crate) excused_until: Option<Boot>,
    /// The token of the lease under drill, and the latest time at which this site takes the ticket back.
    pub(crate) drill: Option<(Token, Boot)>,
    /// The token of the lease whose drill has shown that the plan does not stop the service.
    pub(crate) failed_drill: Option<Token>,
    /// Whether the service was found running after the receipt, and is being fenced again.
    pub(crate) is_stray: bool,
    /// The fence daemon's report on the resource, until it is processed.
    pub(crate) report: Option<Box<FenceReport>>,
    /// The latest result of the `before-acquire` check.
    pub(crate) readiness: Readiness,
    /// Since when this site could acquire the ticket. The delay for its rank counts from then.
    pub(crate) eligible: Option<Now>,
    /// When this site last checked whether a lease that it may not take over has ended.
    pub(crate) looked: Option<Boot>,
    /// After a failed failback: the earliest time for another.
    pub(crate) failback_at: Option<Boot>,
    /// Since when a confirming round has been needed that no command has requested.
    pub(crate) unsettled: Option<Now>,
    /// Since when the site has been resting after a failed health check.
    pub(crate) resting: Option<Now>,
    /// Whether that rest is the short one after a refused arming.
    pub(crate) rests_briefly: bool,
    /// The last hand-over after a failed start, until a start succeeds here.
    pub(crate) retreat: Option<Box<Retreat>>,
    /// Since when the fence daemon has refused every arming.
    pub(crate) refused_since: Option<Now>,
    /// The pending `Settle` requests.
    pub(crate) waiters: Vec<Waiter>,
    /// The pending `Willing` requests.
    pub(crate) askers: Vec<(MemberId, Nonce, RequestId)>,
    /// This site's open question to the sites that might take the ticket from it.
    pub(crate) poll: Option<Box<Poll>>,
    /// Whether this site has had to wait for a ticket of `after` as a candidate.
    pub(crate) delay: Delay,
    /// The state kept for the tickets that depend on this one.
    pub(crate) awaited: Option<Box<Awaited>>,
    /// The state of a manual ticket, for which `state` stays idle.
    pub(crate) manual: Manual,
}

/// A site's state for one leased ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum State {
    /// The site has no lease, but may be a candidate.
    #[default]
    Idle,
    /// An earlier life of this daemon held the ticket, and the fence daemon is still armed.
    Resuming { token: Token, deadline: Deadline },
    /// A majority has voted for the lease, but the fence daemon is not armed yet.
    Arming(Box<Tenure>),
    /// The site holds the ticket.
    Held(Box<Tenure>),
    /// The site is giving the ticket up, and renews the lease until the resources have stopped.
    Leaving(Box<Tenure>, GiveUp, Stage),
    /// The site no longer renews the lease, and the fence plan is running.
    Fencing { token: Token, reason: FenceReason },
    /// The site has its receipt, but has not released the ticket yet.
    Stopped { token: Token, lost: bool },
}

/// The stage of a voluntary release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stage {
    /// The ticket's followers are being stopped first.
    Draining,
    /// The stop hook is running.
    Stopping,
    /// The fence plan is running.
    Fencing,
}

/// A candidate's wait for a ticket in `after`. It ends for all candidates at once, so they delay by rank from
/// then on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Delay {
    #[default]
    None,
    /// The holder was asked at this time. An answer that takes longer than a round trip counts as a wait.
    Asking(Boot),
    Waiting,
    Ended(Boot),
}

/// The state of the `before-acquire` check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Readiness {
    /// The check has not run.
    #[default]
    Unknown,
    /// The check is running.
    Checking(CheckId),
    /// The check passed at this time.
    Passed(Now),
    /// The check failed at this time.
    Failed(Now),
}

/// A `Settle` request, which waits for an ownership round that begins after it arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Waiter {
    pub(crate) to: MemberId,
    pub(crate) nonce: Nonce,
    pub(crate) id: RequestId,
    /// When the request first arrived. `heard` is its latest repeat.
    pub(crate) since: Now,
    pub(crate) heard: Now,
    /// The ballot of the round that was running when the request arrived. That round began too early to
    /// count.
    pub(crate) after: Ballot,
}

impl Local {
    /// Whether the site has given the ticket up because its service has failed.
    pub(crate) const fn has_failed(&self) -> bool {
        self.resting.is_some() || self.retreat.is_some()
    }

    /// The token of the last real lease, given the register's `token`. A lease that this process proposed in
    /// vain does not count. `None` if its predecessor is unknown.
    pub(crate) fn last_tenure(&self, token: Token) -> Option<Token> {
        if self.never_armed == Some(token) { self.preceding } else { Some(token) }
    }
}

impl State {
    /// The lease that is renewed in this state.
    pub(crate) fn tenure(&self) -> Option<&Tenure> {
        match self {
            Self::Arming(tenure) | Self::Held(tenure) | Self::Leaving(tenure, ..) => Some(tenure),
            _ => None,
        }
    }

    pub(crate) fn tenure_mut(&mut self) -> Option<&mut Tenure> {
        match self {
            Self::Arming(tenure) | Self::Held(tenure) | Self::Leaving(tenure, ..) => Some(tenure),
            _ => None,
        }
    }
}

impl Locals {
    pub(crate) fn get(&self, ticket: &TicketName) -> Option<&Local> {
        self.of.get(ticket).map(AsRef::as_ref)
    }

    pub(crate) fn get_mut(&mut self, ticket: &TicketName) -> Option<&mut Local> {
        self.touched.add(ticket);
        self.loosen(ticket);
        self.of.get_mut(ticket).map(AsMut::as_mut)
    }

    pub(crate) fn or_default(&mut self, ticket: &TicketName) -> &mut Local {
        self.touched.add(ticket);
        self.loosen(ticket);
        self.of.or_default(ticket.clone())
    }

    pub(crate) fn names(&self) -> Vec<TicketName> {
        self.of.keys().cloned().collect()
    }

    /// The *loose* tickets, which heartbeats and acks visit one by one: those whose lease is in no cohort,
    /// and all that have changed since the last heartbeat.
    pub(crate) fn loose(&self) -> Vec<TicketName> {
        self.loose.keys().cloned().collect()
    }

    /// The state of the loose tickets, in no particular order.
    pub(crate) fn loose_ones(&self) -> impl Iterator<Item = &Local> {
        self.loose.unordered().filter_map(|(ticket, ())| self.get(ticket))
    }

    /// Makes the next heartbeats and acks visit `ticket`.
    fn loosen(&mut self, ticket: &TicketName) {
        self.loose.insert(ticket.clone(), ());
    }

    /// Lets heartbeats skip `ticket` until it changes.
    pub(crate) fn settle(&mut self, ticket: &TicketName) {
        self.loose.remove(ticket);
    }
}
