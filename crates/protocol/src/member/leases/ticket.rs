//! What a site keeps about each of its tickets, and their states (docs/dev/protocol.md, "A site's ticket").

use alloc::boxed::Box;
use alloc::vec::Vec;

use sitegate_types::{Boot, Deadline, Now, Table};

use super::awaited::Awaited;
use super::poll::Poll;
use super::tenure::Tenure;
use crate::event::CheckId;
use crate::ids::{Ballot, MemberId, Nonce, TicketName, Token};
use crate::member::manual::state::Manual;
use crate::message::RequestId;
use crate::note::GiveUp;
use crate::order::{FenceReason, FenceReport};
use crate::touched::Touched;

/// A map that remembers what was changed: neither heartbeats nor checkers of invariants need to look at the rest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Locals {
    /// Boxed: the table has room for more than there are, and a `Local` is large.
    of: Table<TicketName, Box<Local>>,
    loose: Table<TicketName>,
    pub(crate) touched: Touched,
}

/// What a site keeps about one ticket in this process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Local {
    pub(crate) state: State,
    /// The newest token that the fence daemon gave a receipt for.
    pub(crate) receipt: Option<Token>,
    /// A token that this process proposed and never armed: nothing runs under it.
    pub(crate) never_armed: Option<Token>,
    /// The last tenure before that proposal, if the ticket had prerequisites then.
    pub(crate) preceding: Option<Token>,
    /// A tenure of this site that others know and its own register does not: proposed by an earlier life.
    pub(crate) hearsay: Option<Token>,
    /// Whether its service was running when it lost the lease for lack of quorum or in a drill, and the register still names this site.
    pub(crate) lapsed: bool,
    /// The tenure whose loss is rehearsed, and when this site takes the ticket back at the latest.
    pub(crate) drill: Option<(Token, Boot)>,
    /// The tenure whose drill has shown that its plan does not stop the service.
    pub(crate) failed_drill: Option<Token>,
    /// Whether the service was found running after the receipt, and is being fenced again.
    pub(crate) is_stray: bool,
    /// What the fence daemon said of the resource, until it is acted on.
    pub(crate) report: Option<Box<FenceReport>>,
    /// Whether the check before acquiring passed lately.
    pub(crate) readiness: Readiness,
    /// Since when this site could acquire, for holding back by rank.
    pub(crate) eligible: Option<Now>,
    /// When this site last looked whether a tenure that it may not take over is over.
    pub(crate) looked: Option<Boot>,
    /// A failback has come to nothing: none is tried before this.
    pub(crate) failback_at: Option<Boot>,
    /// Since when there is something to settle that nobody asks for.
    pub(crate) unsettled: Option<Now>,
    /// Since when it rests after a failed health check.
    pub(crate) resting: Option<Now>,
    /// Whether that rest is the short one after a refused arming.
    pub(crate) rests_briefly: bool,
    /// Since when the fence daemon has refused every arming.
    pub(crate) refused_since: Option<Now>,
    /// Who waits for an ownership round.
    pub(crate) waiters: Vec<Waiter>,
    /// Who waits to hear whether this site would take it.
    pub(crate) askers: Vec<(MemberId, Nonce, RequestId)>,
    /// This site's open question to the sites that might take the ticket from it.
    pub(crate) poll: Option<Box<Poll>>,
    /// Whether this site has had to wait for a ticket of `after` as a candidate.
    pub(crate) delay: Delay,
    /// What is kept for the tickets that depend on it.
    pub(crate) awaited: Option<Box<Awaited>>,
    /// What it does about a manual ticket; `state` stays idle then.
    pub(crate) manual: Manual,
}

/// Where a site stands with one ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum State {
    /// It has nothing to do with it; it may be a candidate.
    #[default]
    Idle,
    /// An earlier life of this daemon held it, and it is armed still.
    Resuming { token: Token, deadline: Deadline },
    /// A majority has agreed; the fence daemon is not armed yet.
    Arming(Box<Tenure>),
    /// It holds it.
    Held(Box<Tenure>),
    /// It gives it up, and renews it until nothing runs.
    Leaving(Box<Tenure>, GiveUp, Stage),
    /// It renews no more; the fence plan runs.
    Fencing { token: Token, reason: FenceReason },
    /// Nothing runs, the receipt is there; the others have to be told.
    Stopped { token: Token, lost: bool },
}

/// How far giving up has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Stage {
    /// Its followers are given up first.
    Draining,
    /// The stop hook runs.
    Stopping,
    /// The fence plan runs.
    Fencing,
}

/// A candidate's wait for a ticket of `after`. It ends for all candidates at once, so they hold back by rank from then on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Delay {
    #[default]
    None,
    /// An answer that takes longer than a round trip was a wait.
    Asking(Boot),
    Waiting,
    Ended(Boot),
}

/// What the check before acquiring has said lately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Readiness {
    /// It was not asked.
    #[default]
    Unknown,
    /// It runs.
    Checking(CheckId),
    /// It passed.
    Passed(Now),
    /// It failed.
    Failed(Now),
}

/// Somebody who waits for an ownership round that begins after now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Waiter {
    pub(crate) to: MemberId,
    pub(crate) nonce: Nonce,
    pub(crate) id: RequestId,
    /// When it was asked for first and last.
    pub(crate) since: Now,
    pub(crate) heard: Now,
    /// The round that was running when it came: that one began too early.
    pub(crate) after: Ballot,
}

impl Local {
    /// The last tenure, where the register has `token`: what this very process has proposed in vain was none. Nothing if
    /// it is not known what came before that.
    pub(crate) fn last_tenure(&self, token: Token) -> Option<Token> {
        if self.never_armed == Some(token) { self.preceding } else { Some(token) }
    }
}

impl State {
    /// The tenure that is renewed in this state.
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

    /// The tickets that heartbeats and acks look at one by one: those whose tenure is in no cohort, and all of which something
    /// has changed since the last heartbeat.
    pub(crate) fn loose(&self) -> Vec<TicketName> {
        self.loose.keys().cloned().collect()
    }

    /// What is kept about those, in no particular order.
    pub(crate) fn loose_ones(&self) -> impl Iterator<Item = &Local> {
        self.loose.unordered().filter_map(|(ticket, ())| self.get(ticket))
    }

    /// Has the next heartbeats and acks look at `ticket`.
    fn loosen(&mut self, ticket: &TicketName) {
        self.loose.insert(ticket.clone(), ());
    }

    /// Nothing about `ticket` concerns heartbeats until something changes.
    pub(crate) fn settle(&mut self, ticket: &TicketName) {
        self.loose.remove(ticket);
    }
}
