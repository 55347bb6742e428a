//! The judge of a world: what it has seen so far.

use std::collections::BTreeMap;

use sitegate_protocol::{Ballot, Key, Token, Value, majority};

use super::shared::Shared;

/// What the judge remembers. It is a part of the state: two states that differ in it are two.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Judge {
    /// Every proposal of which anybody has spoken: its value, and its votes.
    pub(super) proposals: BTreeMap<(Key, Ballot), (Shared<Value>, Tally)>,
    /// The newest tenure under which something was started.
    pub(super) newest: Option<(Token, usize)>,
    /// Somebody was told that the ticket is revoked, and that nobody holds it.
    pub(super) revoked: bool,
}

/// The votes for one proposal, a bit for each machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Tally {
    /// The voters of the epoch in which it was proposed.
    pub(super) voters: u16,
    /// Who has a vote for it on its disk.
    pub(super) votes: u16,
}

impl Tally {
    pub(super) const fn is_chosen(self) -> bool {
        (self.votes & self.voters).count_ones() as usize >= majority(self.voters.count_ones() as usize)
    }
}
