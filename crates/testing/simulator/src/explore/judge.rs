//! The state of a world's judge.

use std::collections::BTreeMap;

use sitegate_protocol::{Ballot, Key, Token, Value, majority};

use super::shared::Shared;

/// The judge's memory. It is part of the explored state, so states that differ in it are distinct.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Judge {
    /// Every proposal that any member has mentioned, with its value and its votes.
    pub(super) proposals: BTreeMap<(Key, Ballot), (Shared<Value>, Tally)>,
    /// The newest lease under which a resource was started.
    pub(super) newest: Option<(Token, usize)>,
    /// Whether a caller has had the reply that the ticket is revoked and free.
    pub(super) revoked: bool,
}

/// The votes for one proposal, a bit for each machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Tally {
    /// The voters of the epoch in which it was proposed.
    pub(super) voters: u16,
    /// The machines that have a vote for it on their disk.
    pub(super) votes: u16,
}

impl Tally {
    pub(super) const fn is_chosen(self) -> bool {
        (self.votes & self.voters).count_ones() as usize >= majority(self.voters.count_ones() as usize)
    }
}
