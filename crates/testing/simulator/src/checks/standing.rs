//! The observer's record of which members may vote: who has forgotten state, and who has promised which
//! ballot.

mod memory;
mod quorums;

use std::collections::BTreeMap;

use sitegate_protocol::{Ballot, Epoch, Identity, Key, Nonce, Table};

use crate::clock::Time;

/// How many ballots of one register have their promises remembered: more than are requested while a member is
/// frozen.
const BALLOTS_MAX: usize = 1024;

/// The promises of all members, and their lost state.
pub(super) struct Standings {
    memory: Vec<Memory>,
    rounds: Table<Key, BTreeMap<Ballot, Round>>,
}

/// The observer's record of whether a member has lost state.
#[derive(Clone, Copy, Default)]
struct Memory {
    identity: Option<Identity>,
    committed: u64,
    /// Whether its disk was restored or replaced, and it has not recovered yet.
    forgot: bool,
    /// Whether the member came back with another identity and has not voted since. The next field is when it
    /// had recovered.
    replaced: bool,
    recovered: Option<Time>,
    /// When the commit that runs began.
    committing: Time,
}

/// The promises for one ballot.
#[derive(Default)]
struct Round {
    promises: Vec<Promised>,
    /// The epoch in which the proposer counted the promises.
    counted: Option<Epoch>,
}

/// A promise, as it was sent.
#[derive(Clone, Copy)]
struct Promised {
    by: usize,
    nonce: Nonce,
    identity: Identity,
    epoch: Epoch,
    to: Option<Nonce>,
}

impl Standings {
    pub(super) fn new(n: usize) -> Self {
        Self { memory: vec![Memory::default(); n], rounds: Table::new() }
    }

    pub(super) fn installed(&mut self, i: usize) {
        self.memory[i] = Memory::default();
    }

    pub(super) fn committing(&mut self, i: usize, time: Time) {
        self.memory[i].committing = time;
    }

    pub(super) fn committed(&mut self, i: usize, lsn: u64) {
        self.memory[i].committed = self.memory[i].committed.max(lsn);
    }
}
