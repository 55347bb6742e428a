//! The bases that one acceptor has given one site by its acks and votes, by ticket.

use sitegate_protocol::{Ballot, Nonce, Now};

/// How many earlier ballots of one ticket are remembered: the one in force, and those that came to nothing.
const OLDER_MAX: usize = 5;

/// The bases by ticket, in arrays, because each ack visits all tickets.
#[derive(Clone)]
pub(super) struct Bases {
    newest: Vec<Option<Base>>,
    older: Vec<Vec<Base>>,
    supports: Vec<Support>,
    /// The processes of acceptor and site that `supports` is about.
    processes: [u64; 2],
}

/// The newest sending that a process of an acceptor has answered while it supported the ticket at this
/// ballot.
#[derive(Clone, Copy)]
pub(super) struct Base {
    pub(super) nonce: Nonce,
    pub(super) ballot: Ballot,
    pub(super) base: Now,
}

/// The observer's cached reading of the acceptor's register of a ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Support {
    /// The register has changed since it was read.
    Unknown,
    Lacking,
    At(Ballot),
}

impl Bases {
    pub(super) fn new(tickets: usize) -> Self {
        Self {
            newest: vec![None; tickets],
            older: vec![Vec::new(); tickets],
            supports: vec![Support::Unknown; tickets],
            processes: [0; 2],
        }
    }

    /// The cached reading for `ticket`, if it was taken while these processes of acceptor and site ran.
    pub(super) fn support(&mut self, ticket: usize, processes: [u64; 2]) -> Support {
        if self.processes != processes {
            self.processes = processes;
            self.supports.fill(Support::Unknown);
        }
        self.supports[ticket]
    }

    pub(super) fn set_support(&mut self, ticket: usize, support: Support) {
        self.supports[ticket] = support;
    }

    pub(super) fn add(&mut self, ticket: usize, entry: Base) {
        if let Some(known) = self.find(ticket, entry.nonce, entry.ballot) {
            known.base = known.base.max(entry.base);
            return;
        }
        let older = &mut self.older[ticket];
        older.extend(self.newest[ticket].replace(entry));
        if older.len() > OLDER_MAX {
            older.remove(0);
        }
    }

    pub(super) fn find(&mut self, ticket: usize, nonce: Nonce, ballot: Ballot) -> Option<&mut Base> {
        let is_meant = |entry: &&mut Base| entry.nonce == nonce && entry.ballot == ballot;
        self.newest[ticket].as_mut().filter(is_meant).or_else(|| self.older[ticket].iter_mut().find(is_meant))
    }

    /// Records that the site no longer relies on this ballot.
    pub(super) fn forgo(&mut self, ticket: usize, ballot: Ballot) {
        self.newest[ticket].take_if(|entry| entry.ballot == ballot);
        self.older[ticket].retain(|entry| entry.ballot != ballot);
        self.supports[ticket] = Support::Unknown;
    }
}
