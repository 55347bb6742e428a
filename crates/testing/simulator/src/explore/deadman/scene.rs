//! A state of a world: the deadman, its disk and runtime directory, and the running and pending programs.

use std::collections::BTreeMap;

use sitegate_deadman::{Acts, Deadman, Leases, Record, RunId, Save};
use sitegate_types::{Incarnation, Name, Token};

use super::judge::Judge;
use crate::explore::search::Broken;

/// One state, with everything that affects the next transitions, including the judge's memory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Scene {
    pub(super) tick: u16,
    /// The daemon, while it lives.
    pub(super) deadman: Option<Deadman>,
    /// The rest of the daemon's last turn, after the leases were published.
    pub(super) rest: Option<Acts>,
    /// The level that has just succeeded. The next kill must find any process that it has left.
    pub(super) succeeded: Option<(Name, usize)>,
    /// The durable records.
    pub(super) disk: BTreeMap<Name, Record>,
    /// The saves on their way to the disk, in order.
    pub(super) unwritten: Vec<Save>,
    /// The leases in /run, of this boot.
    pub(super) leases: Leases,
    /// The resources that really run.
    pub(super) running: BTreeMap<Name, Running>,
    /// Start hooks on their way to their exec.
    pub(super) coming: Vec<Coming>,
    /// The programs and kills that the daemon waits for.
    pub(super) jobs: Vec<Job>,
    pub(super) left: Left,
    pub(super) judge: Judge,
    pub broken: Option<Broken>,
}

/// A running resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Running {
    pub(super) token: Token,
    /// Whether the resource was handed to another service, so that kills miss it and only a level ends it.
    pub(super) handed_on: bool,
}

/// A start hook on its way to its exec.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Coming {
    pub(super) run: RunId,
    pub(super) resource: Name,
    pub(super) token: Token,
    /// Whether the daemon that ordered the hook is alive.
    pub(super) awaited: bool,
}

/// A program or a kill that is under way.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Job {
    pub(super) run: RunId,
    pub(super) resource: Name,
    pub(super) what: What,
    /// The last tick of the job, unless it hangs.
    pub(super) by: u16,
    pub(super) hangs: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum What {
    /// A kill, with the level whose leftovers it must find, if any.
    Kill(Option<usize>),
    Level(usize),
    Stop,
}

/// How many more requests, faults and deaths may happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Left {
    pub(super) requests: u8,
    pub(super) faults: u8,
    pub(super) deaths: u8,
}

/// A client's request. Deadlines are indices into [`AHEAD`](super::world::AHEAD).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Request {
    Arm(Token, usize, Incarnation),
    Extend(Token, usize, Incarnation),
    Start(Token),
    Stop(Token),
    Fence(Token),
}

impl Job {
    /// Whether the job has reached its time limit, and does not hang.
    pub(super) fn has_to_end(&self, tick: u16) -> bool {
        self.what != What::Stop && !self.hangs && self.by <= tick
    }
}

impl Scene {
    /// The token whose receipt is on the disk; 0 if there is none.
    pub(super) fn receipted(&self, name: &Name) -> Token {
        let record = self.disk.get(name);
        record.and_then(|record| record.receipt.as_ref()).map_or(Token(0), |receipt| receipt.token)
    }

    /// The token that the disk has as armed, or as ordered to be fenced, without a receipt.
    pub(super) fn open(&self, name: &Name) -> Option<Token> {
        self.disk.get(name)?.open
    }
}
