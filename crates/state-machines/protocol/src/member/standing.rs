//! Whether a member votes, and if not, what it waits for.

use alloc::collections::BTreeSet;

use sitegate_types::Now;

use super::membership::recovery_peers::Recovery;
use crate::ids::MemberId;
use crate::message::RequestId;

/// Whether a member votes, and if not, why.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Standing {
    /// The member has not yet exchanged identities with all others.
    Bootstrapping(Bootstrap),
    /// The member is recovering its state from peers.
    Recovering(Recovery),
    /// The member was readmitted, and waits until every lease that its old identity may have supported has
    /// expired.
    Settling { since: Now },
    /// The member votes.
    Voting,
    /// The other members know this member under another identity.
    Quarantined,
    /// The member was removed from the formation, and takes no further part.
    Retired,
    /// This process must restart, and sends nothing more.
    Over,
}

/// A member's progress with bootstrap.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Bootstrap {
    /// Changes whenever the list of identities does, so that a reply counts only for the list that it was
    /// asked about.
    pub(super) ask: RequestId,
    /// The members that have reported exactly the same list.
    pub(super) confirmed: BTreeSet<MemberId>,
}
