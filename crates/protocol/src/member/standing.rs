//! Whether a member votes, and if not, what it waits for.

use alloc::collections::BTreeSet;

use sitegate_types::Now;

use super::membership::witnesses::Recovery;
use crate::ids::MemberId;
use crate::message::RequestId;

/// Whether a member votes, and if not, why.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Standing {
    /// It has not met everybody yet.
    Bootstrapping(Bootstrap),
    /// It may have forgotten.
    Recovering(Recovery),
    /// It was readmitted and waits until whatever it may have supported is over.
    Settling { since: Now },
    /// It votes.
    Voting,
    /// The others know another identity for it.
    Quarantined,
    /// It was removed from the formation, and says nothing ever again.
    Retired,
    /// This process has found out that it must start again: it says nothing more.
    Over,
}

/// How far a member has come with meeting the others.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Bootstrap {
    /// Drawn anew whenever the list of identities changes: a report counts only for the list that asked for it.
    pub(super) ask: RequestId,
    /// Who has reported the very same list.
    pub(super) confirmed: BTreeSet<MemberId>,
}
