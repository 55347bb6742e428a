//! What a turn of the deadman asks its shell to do, in the only order in which it can be done.

use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_types::{CohortId, Deadline, Name, Notice, Reason, Receipt, Token};

use crate::lease::Changes;

/// Names one run of a program or one kill; never used twice by the same deadman.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RunId(pub u64);

/// What must survive everything: kept durably, per resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Record {
    /// A token that was armed, or ordered to be fenced, and has no receipt yet.
    pub open: Option<Token>,
    /// The last receipt: shared by all who remember it.
    pub receipt: Option<Arc<Receipt>>,
}

/// What a turn asks for. Nothing of it may be acted on before the leases are published, so that a program frozen on
/// its way to exec finds its lease gone before the kill that might miss it.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Step {
    pub(crate) leases: Changes,
    pub(crate) acts: Acts,
}

/// What may be done once the leases are published.
#[must_use]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Acts {
    /// Records to write durably, in this order; each then goes back to the deadman.
    pub saves: Vec<Save>,
    /// Orders to begin at once. They never wait for a disk.
    pub orders: Vec<Directive>,
    /// What may be told to clients.
    pub notices: Vec<Notice>,
    /// Cohorts that have a new deadline. No [`Notice::Extended`] tells of that, since they may be large.
    pub extended: Vec<CohortId>,
}

impl Step {
    /// Publishes the leases if any have changed, with `write`, which must make all of them known at once or fail. Without
    /// success, nothing that rests on the new leases is told to anybody; orders (kills among them) are given all the
    /// same, and it is for the shell to make a kill fail while it cannot withdraw the lease.
    pub fn publish<E>(self, write: impl FnOnce(&Changes) -> Result<(), E>) -> (Acts, Result<(), E>) {
        let Self { leases, mut acts } = self;
        let written = if leases.is_empty() { Ok(()) } else { write(&leases) };
        if written.is_err() {
            acts.notices.retain(|n| !matches!(n, Notice::Armed { .. } | Notice::Extended { .. }));
            acts.extended.clear();
        }
        (acts, written)
    }

    /// The leases to publish, and what may be done then: for shells that publish while other things go on. What of it has to
    /// wait for that is theirs to see to, as [`publish`](Self::publish) says.
    pub fn into_parts(self) -> (Changes, Acts) {
        (self.leases, self.acts)
    }

    /// Whether the turn asks for nothing at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let Acts { saves, orders, notices, extended } = &self.acts;
        let acts_are_empty =
            saves.is_empty() && orders.is_empty() && notices.is_empty() && extended.is_empty();
        self.leases.is_empty() && acts_are_empty
    }
}

/// A record on its way to the disk. What depends on it happens only when [`Saved`] comes back.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Save {
    pub(crate) seq: u64,
    pub(crate) resource: Name,
    pub(crate) record: Record,
}

impl Save {
    /// The resource whose record it is.
    #[must_use]
    pub fn resource(&self) -> &Name {
        &self.resource
    }

    /// Its place in the order of all saves; larger than those of the ones before.
    #[must_use]
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// The record.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Writes many records as one: `write` returns success only when all of them would survive a power failure. This
    /// is the only way to get a [`Saved`].
    ///
    /// # Errors
    /// That of `write`, with what could not be saved.
    pub fn write_all<E>(
        saves: Vec<Save>,
        write: impl FnOnce(&[Save]) -> Result<(), E>,
    ) -> Result<Vec<Saved>, (E, Vec<Unsaved>)> {
        match write(&saves) {
            Ok(()) => Ok(saves.into_iter().map(|s| Saved { seq: s.seq, resource: s.resource }).collect()),
            Err(error) => {
                let unsaved = saves.into_iter().map(|s| Unsaved { seq: s.seq, resource: s.resource });
                Err((error, unsaved.collect()))
            }
        }
    }
}

/// Proof that a record is durable.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Saved {
    pub(crate) seq: u64,
    pub(crate) resource: Name,
}

impl Saved {
    /// That of its [`Save`].
    #[must_use]
    pub fn seq(&self) -> u64 {
        self.seq
    }
}

/// A record that could not be made durable.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Unsaved {
    pub(crate) seq: u64,
    pub(crate) resource: Name,
}

/// Something to be done on the machine. Each but `Cancel` is answered by the matching `…_done` with its run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Directive {
    /// Make sure that the lease of the resource is withdrawn, then kill all that was started under it and wait until
    /// nothing of it is left. Answer: [`kill_done`](crate::Deadman::kill_done).
    Kill {
        /// Names the kill.
        run: RunId,
        /// The resource.
        resource: Name,
        /// When it has to begin at the latest, even if the lease is not withdrawn by then: what runs has to die, although
        /// that proves nothing.
        begin_by: Deadline,
        /// When it has to have ended: later it would hit what comes next in the plan.
        until: Deadline,
    },
    /// Run a level of the resource's plan. Answer: [`level_done`](crate::Deadman::level_done), a success within the level's
    /// limit: the time of a kill that is allowed beyond it is for ending one that overruns.
    Level {
        /// Names the run.
        run: RunId,
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// Why.
        reason: Reason,
        /// Index of the level in the plan, from 0.
        level: usize,
    },
    /// Run `start`. Answer: [`start_done`](crate::Deadman::start_done).
    Start {
        /// Names the run.
        run: RunId,
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// The deadline in force, for the program's information.
        deadline: Deadline,
    },
    /// Run `stop`. Answer: [`stop_done`](crate::Deadman::stop_done).
    Stop {
        /// Names the run.
        run: RunId,
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// The deadline in force, for the program's information.
        deadline: Deadline,
    },
    /// Kill what is left of a run whose outcome no longer matters.
    Cancel {
        /// Which run.
        run: RunId,
    },
}

impl Directive {
    /// What names the run.
    #[must_use]
    pub fn run(&self) -> RunId {
        match self {
            Self::Kill { run, .. }
            | Self::Level { run, .. }
            | Self::Start { run, .. }
            | Self::Stop { run, .. }
            | Self::Cancel { run } => *run,
        }
    }
}
