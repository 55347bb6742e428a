//! A store that is open, and its commits.

use std::fs;
use std::path::PathBuf;

use redb::Database;
use sitegate_host::durable::{DurableError, sync_parent};
use sitegate_host::lock::LockFile;
use sitegate_protocol::{Durable, Lsn, Record};

use super::error::CommitError;
use super::layout::FILE;
use super::records::Tally;
use super::wal::Wal;

/// The store of one member, locked for this process.
#[derive(Debug)]
pub struct Store {
    pub(super) database: Database,
    pub(super) file: PathBuf,
    pub(super) lsn: Lsn,
    pub(super) tally: Tally,
    pub(super) wal: Wal,
    /// A write has, and nobody knows what is on the disk.
    pub(super) has_failed: bool,
    pub(super) _lock: Option<LockFile>,
}

/// A store with what was in it.
#[derive(Debug)]
pub struct Loaded {
    /// For what comes.
    pub store: Store,
    /// What was there.
    pub durable: Durable,
    /// How many commits it has seen.
    pub lsn: Lsn,
}

impl Store {
    /// Closes it, and gives the file. Nobody else can write to it before that is read.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn into_bytes(self) -> Result<Vec<u8>, DurableError> {
        let Self { database, file, _lock, .. } = self;
        drop(database);
        fs::read(&file).map_err(DurableError::on("read", &file))
    }

    /// Puts what was [received](receive) in the place of the store that was there. No daemon starts before the lock is given back.
    ///
    /// # Errors
    /// If a step fails; then it may be either one.
    pub(crate) fn take_place(self) -> Result<Option<LockFile>, DurableError> {
        let Self { database, file: new, _lock: lock, .. } = self;
        drop(database);
        let file = new.with_file_name(FILE);
        fs::rename(&new, &file).map_err(DurableError::on("rename", &new))?;
        sync_parent(&file)?;
        Ok(lock)
    }

    pub(super) fn failed(&self, source: redb::Error) -> CommitError {
        CommitError::Store { file: self.file.clone(), source: Box::new(source) }
    }

    /// Whether there is something for [`Store::tidy`] to do.
    #[must_use]
    pub const fn has_backlog(&self) -> bool {
        self.tally.backlog > 0
    }

    /// Does some of the work that large commits have put off. What the store holds stays the same, and so does its count of commits.
    ///
    /// # Errors
    /// As of a commit, and as final.
    pub fn tidy(&mut self) -> Result<(), CommitError> {
        self.write(|store| store.transact(store.lsn, &[]))
    }

    /// Empties the write-ahead log before the end. There rot of the newest commit would look like a power cut; in the database it is noticed.
    ///
    /// # Errors
    /// As of a commit.
    pub fn finish(&mut self) -> Result<(), CommitError> {
        if self.wal.records().is_empty() { Ok(()) } else { self.tidy() }
    }

    /// Does `write`, unless one has failed before.
    fn write(&mut self, write: impl FnOnce(&mut Self) -> Result<(), redb::Error>) -> Result<(), CommitError> {
        let written = if self.has_failed { Err(redb::Error::PreviousIo) } else { write(self) };
        self.has_failed = written.is_err();
        written.map_err(|source| self.failed(source))
    }

    /// Has the database take in the write-ahead log and then `records`, with `lsn` as the count of commits.
    fn transact(&mut self, lsn: Lsn, records: &[&Record]) -> Result<(), redb::Error> {
        let mut tally = self.tally;
        let transaction = self.database.begin_write()?;
        let records: Vec<&Record> = self.wal.records().iter().chain(records.iter().copied()).collect();
        tally.write(&transaction, lsn, &records)?;
        transaction.commit()?;
        self.tally = tally;
        self.wal.taken_in();
        Ok(())
    }
}

impl sitegate_protocol::Store for Store {
    type Error = CommitError;

    fn commit<'r>(&mut self, records: impl Iterator<Item = &'r Record>) -> Result<Lsn, CommitError> {
        let lsn = Lsn(self.lsn.0 + 1);
        let records: Vec<&Record> = records.collect();
        self.write(|store| {
            // The format changes in the database, where an earlier release looks before it reads the log.
            let is_logged =
                !store.tally.is_outgrown_by(&records) && store.wal.append(lsn, store.tally.sum, &records)?;
            if is_logged { Ok(()) } else { store.transact(lsn, &records) }
        })?;
        self.lsn = lsn;
        Ok(lsn)
    }
}
