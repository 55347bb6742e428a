//! What a site keeps about a manual ticket (docs/dev/protocol.md, "Manual tickets").

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use sitegate_types::Boot;

use crate::command::Reply;
use crate::ids::{MemberId, Nonce, Token};
use crate::message::RequestId;
use crate::view::LocalState;

/// What a site is doing about a manual ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Manual {
    pub(crate) stage: ManualStage,
    /// Its start has failed: when to try again.
    pub(crate) again: Option<Boot>,
    /// Whether this site has given the ticket up because of a prerequisite or a reload, and no command has followed.
    pub(crate) is_evicted: bool,
    /// Those who wait for the end of it.
    pub(crate) callers: Vec<Requester>,
    /// Whose turn it is to be entrusted with something: another with each errand.
    pub(crate) turn: Option<RequestId>,
    /// What the last one was answered: that may have been lost, and is asked for again.
    pub(crate) answered: Option<Box<(MemberId, RequestId, Reply)>>,
}

/// Who has passed a command on, in which process, and of which request.
pub(crate) type Requester = (MemberId, Nonce, RequestId);

/// How far it has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum ManualStage {
    /// It has nothing to do.
    #[default]
    Idle,
    /// The other sites are asked whether they hold it, and then the check before acquiring.
    Asking {
        id: RequestId,
        /// Whether it takes the ticket whoever else holds it: then nobody is asked.
        unasked: bool,
        /// Who has not said that it does not.
        open: BTreeSet<MemberId>,
        /// The newest tenure that they have told of.
        last: Token,
        since: Boot,
        asked: Boot,
        /// Whether the site has claimed the ticket for this question. It withdraws that claim unless it takes the ticket.
        tentative: bool,
    },
    /// It has taken it, and its fence daemon is not armed yet.
    Arming(Token),
    /// It holds it.
    Held(Token),
    /// It holds it, and the stop hook runs, since the start has failed.
    Restarting(Token),
    /// It gives it up, and the stop hook runs.
    Stopping(Token),
    /// The fence plan runs. Whether the site takes it again afterwards.
    Fencing(Token, bool),
}

impl ManualStage {
    /// As views show it, and the tenure that it is about.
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
