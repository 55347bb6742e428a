//! The thread that commits, one turn at a time, while the loop keeps answering heartbeats.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use sitegate_host::causes::with_causes;
use sitegate_protocol::{Committing, Lsn, Record, Turn};
use tokio::sync::mpsc;
use tracing::{debug, error};

use super::ended::Ended;
use crate::store::{CommitError, CommitProof, Owner, Store, rewrite};

/// The pause between two attempts to rewrite the store after a failed commit.
const REWRITE_EVERY: Duration = Duration::from_millis(500);

/// The handle on the commit thread.
#[derive(Debug)]
pub(super) struct Disk {
    turns: SyncSender<Turn>,
    done: mpsc::Receiver<Result<Committing, CommitError>>,
    proof: Arc<CommitProof>,
}

/// A store that updates the commit proof before a commit counts as done, and repeats a commit that fails.
struct Proven {
    store: Store,
    owner: Owner,
    proof: Arc<CommitProof>,
    results: mpsc::Sender<Result<Committing, CommitError>>,
}

/// The loop has ended.
struct Abandoned;

impl sitegate_protocol::Store for Proven {
    type Error = Abandoned;

    /// Each record replaces a whole entry, so it does no harm to commit it twice.
    fn commit<'r>(&mut self, records: impl Iterator<Item = &'r Record>) -> Result<Lsn, Abandoned> {
        let records: Vec<&Record> = records.collect();
        loop {
            let committed = self.store.commit(records.iter().copied());
            match committed.and_then(|lsn| Ok(self.proof.write(lsn).map(|()| lsn)?)) {
                Ok(lsn) => return Ok(lsn),
                Err(error) => self.recover_from(error)?,
            }
        }
    }
}

impl Proven {
    /// Reports `error`, and waits until the store can be used again.
    fn recover_from(&mut self, error: CommitError) -> Result<(), Abandoned> {
        // The page cache may differ from the disk now, so the old file proves nothing.
        withdraw(&self.proof);
        self.results.blocking_send(Err(error)).map_err(|_| Abandoned)?;
        loop {
            std::thread::sleep(REWRITE_EVERY);
            if self.results.is_closed() {
                return Err(Abandoned);
            }
            match rewrite(&mut self.store, &self.owner) {
                Ok(()) => return Ok(()),
                Err(error) => debug!("cannot rewrite the store: {}", with_causes(&error)),
            }
        }
    }
}

impl Disk {
    pub(super) fn start(store: Store, owner: Owner, proof: CommitProof) -> std::io::Result<Self> {
        let proof = Arc::new(proof);
        let (turns, queue) = sync_channel(1);
        let (results, done) = mpsc::channel(1);
        let proven = Proven { store, owner, proof: Arc::clone(&proof), results };
        std::thread::Builder::new().name("commit".into()).spawn(move || commit_all(proven, &queue))?;
        Ok(Self { turns, done, proof })
    }

    /// Begins to commit. No other commit may be running.
    pub(super) fn commit(&self, turn: Turn) -> Result<(), Ended> {
        self.turns.try_send(turn).map_err(|_| Ended::DiskGone)
    }

    /// The end of the running commit, or a failure after which it is tried again. Safe to cancel.
    pub(super) async fn done(&mut self) -> Option<Result<Committing, CommitError>> {
        self.done.recv().await
    }

    /// Withdraws the proof, so that the next start recovers its state from peers.
    pub(super) fn withdraw_commit_proof(&self) {
        withdraw(&self.proof);
    }
}

fn commit_all(mut store: Proven, queue: &Receiver<Turn>) {
    for turn in queue {
        let Ok(committed) = turn.commit(&mut store) else { return };
        if store.results.blocking_send(Ok(committed)).is_err() {
            return;
        }
    }
}

fn withdraw(proof: &CommitProof) {
    if let Err(error) = proof.withdraw() {
        error!(%error, "cannot withdraw the commit proof: remove the file, or the next start will trust a stale store");
    }
}
