//! Who of the members has a say, as the observer saw it: who has forgotten something, and who has promised what.

mod memory;
mod quorums;

use std::collections::BTreeMap;

use sitegate_protocol::{Ballot, Epoch, Identity, Key, Nonce, Table};

use crate::clock::Time;

/// Ballots of one register whose promises are remembered: more than are asked for while somebody stands still.
const BALLOTS_MAX: usize = 1024;

/// Who has promised what, and who has forgotten something.
pub(super) struct Standings {
    memory: Vec<Memory>,
    rounds: Table<Key, BTreeMap<Ballot, Round>>,
}

/// What the observer remembers of a member's memory.
#[derive(Clone, Copy, Default)]
struct Memory {
    identity: Option<Identity>,
    committed: u64,
    /// Its disk was put back, or is another one, and it has not made up for it.
    forgot: bool,
    /// It came back with another identity and has not voted since; and when it had recovered.
    replaced: bool,
    recovered: Option<Time>,
    /// When the commit that runs began.
    committing: Time,
}

/// What is known of one ballot.
#[derive(Default)]
struct Round {
    promises: Vec<Promised>,
    /// The epoch in which its proposer counted them.
    counted: Option<Epoch>,
}

/// A promise, as it left.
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
