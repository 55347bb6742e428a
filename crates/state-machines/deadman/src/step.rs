//! The work that a turn of the deadman hands to its caller. The types enforce the order of that work.

use alloc::sync::Arc;
use alloc::vec::Vec;

use sitegate_types::{CohortId, Deadline, Name, Notice, Reason, Receipt, Token};

use crate::lease::Changes;

/// Identifies one run of a program or one kill. A deadman never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RunId(pub u64);

/// The durable state of one resource, which survives a reboot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Record {
    /// A token that was armed, or ordered to be fenced, and has no receipt yet.
    pub open: Option<Token>,
    /// The last receipt. It is shared to save memory.
    pub receipt: Option<Arc<Receipt>>,
}

/// The work of one turn. None of it may begin before the leases are published. A program that was frozen just
/// before its exec then finds its lease withdrawn, even if the kill missed it.
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Step {
    pub(crate) leases: Changes,
    pub(crate) acts: Acts,
}

/// The work that may begin once the leases are published.
#[must_use]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Acts {
    /// Records to write durably, in this order. The result of each goes back to the deadman.
    pub saves: Vec<Save>,
    /// Orders to start at once. They never wait for a disk.
    pub orders: Vec<Directive>,
    /// Notices to send to clients.
    pub notices: Vec<Notice>,
    /// Cohorts that have a new deadline. Their members get no [`Notice::Extended`], because a cohort may be
    /// large.
    pub extended: Vec<CohortId>,
}

impl Step {
    /// Publishes the changed leases with `write`, which must publish all of them atomically or fail. After a
    /// failure, the notices that depend on the new leases are dropped. Orders, including kills, are still
    /// returned, and the caller must fail a kill while it cannot withdraw the lease.
    pub fn publish<E>(self, write: impl FnOnce(&Changes) -> Result<(), E>) -> (Acts, Result<(), E>) {
        let Self { leases, mut acts } = self;
        let written = if leases.is_empty() { Ok(()) } else { write(&leases) };
        if written.is_err() {
            acts.notices.retain(|n| !matches!(n, Notice::Armed { .. } | Notice::Extended { .. }));
            acts.extended.clear();
        }
        (acts, written)
    }

    /// The leases to publish, and the work that follows, for a caller that publishes in the background. That
    /// caller must keep the rules of [`publish`](Self::publish) itself.
    pub fn into_parts(self) -> (Changes, Acts) {
        (self.leases, self.acts)
    }

    /// Whether the turn has no work.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let Acts { saves, orders, notices, extended } = &self.acts;
        let acts_are_empty =
            saves.is_empty() && orders.is_empty() && notices.is_empty() && extended.is_empty();
        self.leases.is_empty() && acts_are_empty
    }
}

/// A record that has to be written to disk. The arming or receipt that depends on it waits for [`Saved`].
#[must_use]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Save {
    pub(crate) seq: u64,
    pub(crate) resource: Name,
    pub(crate) record: Record,
}

impl Save {
    /// The resource that the record belongs to.
    #[must_use]
    pub fn resource(&self) -> &Name {
        &self.resource
    }

    /// The sequence number of this save, which is larger than those of all earlier saves.
    #[must_use]
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// The record.
    #[must_use]
    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Writes a batch of records. `write` must succeed only when all of them would survive a power failure.
    /// This is the only way to get a [`Saved`].
    ///
    /// # Errors
    /// The error of `write`, with the records that were not saved.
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
    /// The sequence number of the [`Save`].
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

/// An order to carry out on the host. Each except `Cancel` is answered by calling the matching `…_done` with
/// its run.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Directive {
    /// Make sure that the resource's lease is withdrawn, kill all processes that were started under it, and
    /// wait until none is left. Answer: [`kill_done`](crate::Deadman::kill_done).
    Kill {
        /// The id of this kill.
        run: RunId,
        /// The resource.
        resource: Name,
        /// When the kill must begin even if the lease has not been withdrawn. The processes have to die then,
        /// although that is no proof.
        begin_by: Deadline,
        /// When the kill must have ended. After that, it could hit the programs of the plan's next step.
        until: Deadline,
    },
    /// Run a level of the resource's plan. Answer: [`level_done`](crate::Deadman::level_done). A success must
    /// come within the level's limit; the extra time of a kill is only for ending a level that has timed out.
    Level {
        /// The id of this run.
        run: RunId,
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// Why the resource is fenced.
        reason: Reason,
        /// Index of the level in the plan, from 0.
        level: usize,
    },
    /// Run `start`. Answer: [`start_done`](crate::Deadman::start_done).
    Start {
        /// The id of this run.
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
        /// The id of this run.
        run: RunId,
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// The deadline in force, for the program's information.
        deadline: Deadline,
    },
    /// Kill the remaining processes of a run whose result no longer matters.
    Cancel {
        /// The run to cancel.
        run: RunId,
    },
}

impl Directive {
    /// The id of the run that the order starts or cancels.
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
