//! What a site keeps about one ticket, and its states (docs/dev/protocol.md, "A site's ticket").

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::manual::Manual;
use super::tenure::Tenure;
use crate::event::CheckId;
use crate::ids::{Ballot, MemberId, Nonce, Token};
use crate::message::RequestId;
use crate::note::GiveUp;
use crate::order::{FenceReason, FenceReport};
use sitegate_types::{Boot, Deadline, Now};

/// What a site keeps about one ticket in this process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Local {
    pub(super) state: State,
    /// The newest token that the fence daemon gave a receipt for.
    pub(super) receipt: Option<Token>,
    /// A token that this process proposed and never armed: nothing runs under it.
    pub(super) never_armed: Option<Token>,
    /// The last tenure before that proposal, if the ticket had prerequisites then.
    pub(super) preceding: Option<Token>,
    /// A tenure of this site that others know and its own register does not: proposed by an earlier life.
    pub(super) hearsay: Option<Token>,
    /// What the fence daemon said of the resource, until it is acted on.
    pub(super) report: Option<Box<FenceReport>>,
    /// Whether the check before acquiring passed lately.
    pub(super) readiness: Readiness,
    /// Since when this site could acquire, for holding back by rank.
    pub(super) eligible: Option<Now>,
    /// When this site last looked whether a tenure that it may not take over is over.
    pub(super) looked: Option<Boot>,
    /// A failback has come to nothing: none is tried before this.
    pub(super) failback_at: Option<Boot>,
    /// Since when there is something to settle that nobody asks for.
    pub(super) unsettled: Option<Now>,
    /// Since when it rests after a failed health check.
    pub(super) resting: Option<Now>,
    /// Who waits for an ownership round.
    pub(super) waiters: Vec<Waiter>,
    /// Who waits to hear whether this site would take it.
    pub(super) askers: Vec<(MemberId, Nonce, RequestId)>,
    /// What it does about a manual ticket; `state` stays idle then.
    pub(super) manual: Manual,
}

/// Where a site stands with one ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum State {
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
pub(super) enum Stage {
    /// The stop hook runs.
    Stopping,
    /// The fence plan runs.
    Fencing,
}

/// What the check before acquiring has said lately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Readiness {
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
pub(super) struct Waiter {
    pub(super) to: MemberId,
    pub(super) nonce: Nonce,
    pub(super) id: RequestId,
    /// When it was asked for first and last.
    pub(super) since: Now,
    pub(super) heard: Now,
    /// The round that was running when it came: that one began too early.
    pub(super) after: Ballot,
}

impl Local {
    /// The last tenure, where the register has `token`: what this very process has proposed in vain was none. Nothing if
    /// it is not known what came before that.
    pub(super) fn last_tenure(&self, token: Token) -> Option<Token> {
        if self.never_armed == Some(token) { self.preceding } else { Some(token) }
    }
}

impl State {
    /// The tenure that is renewed in this state.
    pub(super) fn tenure(&self) -> Option<&Tenure> {
        match self {
            Self::Arming(tenure) | Self::Held(tenure) | Self::Leaving(tenure, ..) => Some(tenure),
            _ => None,
        }
    }

    pub(super) fn tenure_mut(&mut self) -> Option<&mut Tenure> {
        match self {
            Self::Arming(tenure) | Self::Held(tenure) | Self::Leaving(tenure, ..) => Some(tenure),
            _ => None,
        }
    }
}
