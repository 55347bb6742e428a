//! How records come into the database.
//!
//! Putting a thousand into their places changes pages all over the file, and a failover waits for that some twenty times. So a large
//! commit is written as one entry of the *backlog*, which is as durable, and moved into place later. Whatever comes after it queues up
//! behind it: what a store holds is its records, and then its backlog in order.

use std::borrow::Cow;

use redb::WriteTransaction;
use sitegate_protocol::{Lsn, Record};

use super::layout::{
    BACKLOG, FORMAT_BACKLOG, FORMAT_PLAIN, FORMAT_VERSION, META, META_FORMAT, META_LSN, META_SUM, RECORDS,
};
use super::sum::Sum;

/// Records that make a commit a large one.
pub(super) const LARGE: usize = 512;

/// Commits in the backlog at most: three failovers of ten thousand tickets, some 8 MB.
pub(super) const BACKLOG_MAX: usize = 64;

/// Commits that are moved into place at a time: more than the one that may be added, and no more than 20 ms of work.
const MOVED_MAX: usize = 2;

/// What is known of a database without reading it. A transaction changes a copy, which counts once that is committed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tally {
    /// The count of commits that it has.
    pub(super) lsn: Lsn,
    pub(super) sum: Sum,
    /// Commits in the backlog.
    pub(super) backlog: usize,
    /// Whether it has ever had a record that earlier releases cannot read.
    pub(super) has_newest_format: bool,
}

impl Tally {
    /// Whether `records` need a later format than the database says it has.
    pub(super) fn is_outgrown_by(&self, records: &[&Record]) -> bool {
        !self.has_newest_format && records.iter().any(|record| record.is_of_changing_formation())
    }

    /// Writes `records`, with `lsn` as the count of commits. Without any it only works off some of the backlog.
    pub(super) fn write(
        &mut self,
        transaction: &WriteTransaction,
        lsn: Lsn,
        records: &[&Record],
    ) -> Result<(), redb::Error> {
        self.add(transaction, lsn, records)?;
        self.sum.remove((META_LSN.as_bytes(), &self.lsn.0.to_le_bytes()));
        self.sum.add((META_LSN.as_bytes(), &lsn.0.to_le_bytes()));
        self.lsn = lsn;
        self.has_newest_format |= self.is_outgrown_by(records);
        let format = match self.backlog {
            _ if self.has_newest_format => FORMAT_VERSION,
            0 => FORMAT_PLAIN,
            _ => FORMAT_BACKLOG,
        };
        let mut meta = transaction.open_table(META)?;
        meta.insert(META_LSN, lsn.0.to_le_bytes().as_slice())?;
        meta.insert(META_FORMAT, format.to_le_bytes().as_slice())?;
        meta.insert(META_SUM, self.sum.to_bytes().as_slice())?;
        Ok(())
    }

    fn add(
        &mut self,
        transaction: &WriteTransaction,
        lsn: Lsn,
        records: &[&Record],
    ) -> Result<(), redb::Error> {
        if records.len() < LARGE || self.backlog >= BACKLOG_MAX {
            self.work_off(transaction)?;
            if self.backlog == 0 || records.is_empty() {
                return self.put(transaction, records.iter().copied());
            }
        }
        let (key, commit) = (lsn.0.to_be_bytes(), encode(&records));
        transaction.open_table(BACKLOG)?.insert(key.as_slice(), commit.as_slice())?;
        self.sum.add((&key, &commit));
        self.backlog += 1;
        Ok(())
    }

    /// Moves the oldest commits of the backlog into place.
    fn work_off(&mut self, transaction: &WriteTransaction) -> Result<(), redb::Error> {
        for _ in 0..self.backlog.min(MOVED_MAX) {
            let mut backlog = transaction.open_table(BACKLOG)?;
            let (lsn, commit) =
                backlog.pop_first()?.ok_or_else(|| redb::Error::Corrupted("its backlog is gone".into()))?;
            // If it has rotted meanwhile, the sum is wrong from here on, and the next start says so.
            self.sum.remove((lsn.value(), commit.value()));
            self.put(transaction, decode_commit(commit.value())?.iter())?;
            self.backlog -= 1;
        }
        Ok(())
    }

    fn put<'r>(
        &mut self,
        transaction: &WriteTransaction,
        records: impl Iterator<Item = &'r Record>,
    ) -> Result<(), redb::Error> {
        let mut table = transaction.open_table(RECORDS)?;
        let [key, value] = &mut [[0; 512]; 2];
        for record in records {
            let (key, value) = (encode_in(key, &record.slot()), encode_in(value, record));
            let is_purge = matches!(record, Record::Purge(_));
            if let Some(before) =
                if is_purge { table.remove(&*key)? } else { table.insert(&*key, &*value)? }
            {
                self.sum.remove((&key, before.value()));
            }
            if !is_purge {
                self.sum.add((&key, &value));
            }
        }
        Ok(())
    }
}

/// The records in an entry of the backlog.
pub(super) fn decode_commit(commit: &[u8]) -> Result<Vec<Record>, redb::Error> {
    postcard::from_bytes(commit)
        .map_err(|error| redb::Error::Corrupted(format!("a commit in its backlog: {error}")))
}

pub(super) fn encode<T: serde::Serialize>(value: &T) -> Vec<u8> {
    postcard::to_stdvec(value).expect("the types of the store have nothing that postcard cannot write")
}

/// The same in `room` if it fits, as nearly all do.
fn encode_in<'r, T: serde::Serialize>(room: &'r mut [u8; 512], value: &T) -> Cow<'r, [u8]> {
    postcard::to_slice(value, room).map_or_else(|_| Cow::Owned(encode(value)), |bytes| Cow::Borrowed(&*bytes))
}
