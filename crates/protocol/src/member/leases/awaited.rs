//! What a site keeps about a ticket that other tickets wait for.

use alloc::collections::{BTreeMap, BTreeSet};

use sitegate_types::{Boot, Now};

use crate::ids::{MemberId, Nonce, TicketName, Token};

/// Kept only for tickets that others depend on, or that another site has asked about.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Awaited {
    /// What the dependent tickets have last seen: its presence here, and its token while some site holds it.
    pub(crate) seen: Option<(Presence, Option<Token>)>,
    /// Whether its followers have been told that it is revoked with `--no-stop`.
    pub(crate) skips_stop: bool,
    /// The follower that was last found running. The next search begins there, so that thousands of followers are passed only once.
    pub(crate) follower: usize,
    /// The open question to its holder.
    pub(crate) inquiry: Option<Inquiry>,
    /// When the question left that its holder last answered, and the token under which it had started.
    pub(crate) answer: Option<(Now, Token)>,
    /// The newest question of each site that waits for it to start here.
    pub(crate) askers: BTreeMap<MemberId, (Nonce, Now)>,
}

/// The question whether a ticket has started at another site. It is repeated until the answer comes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Inquiry {
    pub(crate) since: Boot,
    /// When it was last sent, and about which tenure.
    pub(crate) sent: Option<(Boot, Token)>,
    /// The tickets that wait for the answer.
    pub(crate) waiting: BTreeSet<TicketName>,
}

/// How a ticket stands at this site, as far as that matters to its dependents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Presence {
    /// This site does not hold it.
    Absent,
    /// An earlier life held it, and this one may go on.
    Resuming,
    /// It is held, and has not started or is ill.
    Starting,
    /// It is held, and has started.
    Running,
    /// It is to be stopped, for a release or a restart.
    Stopping,
    /// Its lease is over.
    Lost,
}
