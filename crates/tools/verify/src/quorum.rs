//! Whose votes counted when. The voters change from epoch to epoch, and each journal records in which epoch
//! its member voted.

use std::collections::BTreeSet;

use sitegate_journal::content::{MemberList, MemberState};
use sitegate_protocol::majority;

/// The voters of one epoch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Voters {
    /// This many voters, and every journal is of one of them: the members never changed. Old journals do not
    /// have their numbers.
    All(usize),
    /// The voters with these numbers.
    Listed(BTreeSet<u8>),
}

impl Voters {
    pub(crate) fn len(&self) -> usize {
        match self {
            Self::All(count) => *count,
            Self::Listed(ids) => ids.len(),
        }
    }

    /// Whether the member with this number is one of them.
    pub(crate) fn has(&self, member: Option<u8>) -> bool {
        match self {
            Self::All(_) => true,
            Self::Listed(ids) => member.is_some_and(|id| ids.contains(&id)),
        }
    }

    pub(crate) fn majority(&self) -> usize {
        majority(self.len())
    }

    /// The fewest voters that include a member of every majority.
    pub(crate) fn blocking(&self) -> usize {
        (self.len() + 1).saturating_sub(self.majority())
    }
}

/// An epoch that a member has lived in, from one entry of its journal on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Epoch {
    /// The number of the entry that records the epoch.
    pub(crate) seq: u64,
    /// The count of recoveries and the epoch's number; none while the members are those of the bootstrap.
    pub(crate) rank: Option<(u32, u64)>,
    pub(crate) voters: Voters,
    /// The voters before a change that is not settled: leases may still rest on them.
    pub(crate) before: Option<Voters>,
    /// The epoch's ballots have rounds above this one.
    pub(crate) floor: u64,
}

impl Epoch {
    /// The epoch of the members that a process started with.
    pub(crate) fn original(seq: u64, members: impl Iterator<Item = u8>) -> Self {
        Self { seq, rank: None, voters: Voters::Listed(members.collect()), before: None, floor: 0 }
    }

    pub(crate) fn of(seq: u64, list: &MemberList) -> Self {
        let voters = list.members.iter().filter(|member| member.state == MemberState::Voter);
        Self {
            seq,
            rank: Some((list.recoveries, list.epoch)),
            voters: Voters::Listed(voters.map(|member| member.id).collect()),
            before: list.voters_before.clone().map(Voters::Listed),
            floor: list.floor,
        }
    }

    pub(crate) fn recoveries(&self) -> u32 {
        self.rank.map_or(0, |(recoveries, _)| recoveries)
    }

    /// Whether this is the epoch right after `other`.
    pub(crate) fn follows(&self, other: &Self) -> bool {
        self.rank.zip(other.rank).is_some_and(|(this, other)| this == (other.0, other.1.saturating_add(1)))
    }
}
