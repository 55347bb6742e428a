//! A site's local state for a manual ticket (docs/dev/protocol.md, "Manual tickets").

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_types::Boot;

use crate::command::Reply;
use crate::ids::{MemberId, Nonce, Token};
use crate::message::RequestId;
use crate::view::LocalState;

/// A site's local state for a manual ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Manual {
    pub(crate) stage: ManualStage,
    /// When to restart the service after a failure.
    pub(crate) again: Option<Boot>,
    /// Whether this site has given the ticket up because of a prerequisite or a reload, and no command has
    /// followed.
    pub(crate) is_evicted: bool,
    /// The relayed commands that wait for the current stage to end.
    pub(crate) callers: Vec<Requester>,
    /// The offers that this site has yet to answer, and when each arrived.
    pub(crate) offers: Vec<(Requester, Boot)>,
    /// The current turn, which a relayed command must name. It changes with each command.
    pub(crate) turn: Option<RequestId>,
    /// The turns that offers have ended since the last grant or revoke, each with whether a grant that names
    /// it has been deferred.
    pub(crate) displaced: Vec<(RequestId, bool)>,
    /// The last reply, kept in case it was lost and the request is repeated.
    pub(crate) answered: Option<Box<(MemberId, RequestId, Reply)>>,
}

/// The member that relayed a command, the nonce of its process, and the request's id.
pub(crate) type Requester = (MemberId, Nonce, RequestId);

/// The stage that a site has reached with a manual ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum ManualStage {
    /// The site does not hold the ticket.
    #[default]
    Idle,
    /// The site asks the other sites whether they hold the ticket, and then runs the `before-acquire` check.
    Asking {
        id: RequestId,
        /// Whether the grant is forced, so that no site is asked.
        unasked: bool,
        /// The sites that have not yet confirmed that they do not hold the ticket.
        open: BTreeSet<MemberId>,
        /// The newest token in the other sites' answers.
        last: Token,
        since: Boot,
        asked: Boot,
        /// Whether the site has claimed the ticket for this question. It withdraws that claim unless it takes
        /// the ticket.
        tentative: bool,
    },
    /// The site has taken the ticket, but its fence daemon is not armed yet.
    Arming(Token),
    /// The site holds the ticket.
    Held(Token),
    /// The site holds the ticket, and is stopping the service for a restart.
    Restarting(Token),
    /// The site is giving the ticket up, and the stop hook is running.
    Stopping(Token),
    /// The fence plan is running. The flag is set if the site takes the ticket again afterwards.
    Fencing(Token, bool),
}

impl ManualStage {
    /// The stage as views show it, with its token.
    pub(crate) const fn shown(&self) -> (LocalState, Option<Token>) {
        match self {
            Self::Idle => (LocalState::Idle, None),
            Self::Asking { .. } => (LocalState::Asking, None),
            Self::Arming(token) => (LocalState::Arming, Some(*token)),
            Self::Held(token) | Self::Restarting(token) => (LocalState::Held, Some(*token)),
            Self::Stopping(token) => (LocalState::Stopping, Some(*token)),
            Self::Fencing(token, _) => (LocalState::Fencing, Some(*token)),
        }
    }
}
