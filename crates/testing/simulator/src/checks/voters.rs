//! I14: the voters change one at a time, and only once a majority of them knows all that earlier voters
//! chose.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_protocol::{Epoch, MemberId, Membership, majority};

use crate::node::{Node, machine_name};

/// The members, as the stores have had them.
#[derive(Default)]
pub struct Memberships {
    /// The newest membership that any store has had; `None` while the members are those of the bootstrap.
    pub newest: Option<Arc<Membership>>,
    /// The epochs in which today's voters, and the last recovery, began.
    pub(super) voters_since: Epoch,
    pub(super) recovered_in: Epoch,
    /// The name that each id has or had.
    pub(super) names: BTreeMap<MemberId, (String, bool)>,
    /// The text of each version of the configuration that was reported.
    pub(super) texts: BTreeMap<u64, String>,
}

impl Memberships {
    /// The id of the member that has the name of machine `i`, which may not be installed yet.
    pub fn current_id(&self, nodes: &[Node], i: usize) -> Option<MemberId> {
        self.newest.as_ref().map_or(Some(nodes[i].id), |membership| membership.named(&machine_name(i)))
    }
}

/// A set of machines, by index.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Machines(u16);

impl Machines {
    pub(super) const fn insert(&mut self, i: usize) {
        self.0 |= 1 << i;
    }

    pub(super) const fn remove(&mut self, i: usize) {
        self.0 &= !(1 << i);
    }

    pub(super) const fn contains(self, i: usize) -> bool {
        self.0 & (1 << i) != 0
    }
}

impl FromIterator<usize> for Machines {
    fn from_iter<I: IntoIterator<Item = usize>>(all: I) -> Self {
        Self(all.into_iter().fold(0, |set, i| set | 1 << i))
    }
}

/// The voters of one epoch.
#[derive(Clone, Copy)]
pub(super) struct Voters {
    pub(super) epoch: Epoch,
    pub(super) machines: Machines,
}

impl Voters {
    /// The voters of `membership`, or else all `n` machines.
    pub(super) fn of(membership: Option<&Membership>, n: usize) -> Self {
        let Some(membership) = membership else {
            return Self { epoch: Epoch(0), machines: (0..n).collect() };
        };
        let voters = membership.voters();
        let votes = |i: &usize| membership.named(&machine_name(*i)).is_some_and(|id| voters.contains(&id));
        Self { epoch: membership.epoch(), machines: (0..n).filter(votes).collect() }
    }

    pub(super) const fn majority(self) -> usize {
        majority(self.machines.0.count_ones() as usize)
    }

    pub(super) const fn has_majority(self, of: Machines) -> bool {
        (self.machines.0 & of.0).count_ones() as usize >= self.majority()
    }

    /// The number of machines in which these voters differ from `other`.
    pub(super) const fn distance(self, other: Self) -> u32 {
        (self.machines.0 ^ other.machines.0).count_ones()
    }
}
