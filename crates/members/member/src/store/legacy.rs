//! Readers for formats 2 and 3, which keep their newest commits outside the table of records. Nothing writes
//! these formats.
//!
//! Such a store holds its records, then its backlog, then the entries of its write-ahead log.

use std::collections::BTreeMap;

use redb::{ReadTransaction, ReadableTable, TableDefinition, TableError};
use serde::Deserialize;
use sitegate_protocol::{Lsn, Record};

use super::error::ReadError;
use super::sum::Sum;

/// The format of a database with a backlog, unless its records need a later one.
pub(super) const FORMAT_BACKLOG: u32 = 2;
/// Large commits: the count of commits, 64 bits, big endian, to postcard of a list of records.
pub(super) const BACKLOG: TableDefinition<&[u8], &[u8]> = TableDefinition::new("backlog");

/// The first bytes of a file with a write-ahead log. The next byte is the format.
pub(super) const MAGIC: &[u8; 15] = b"sitegate store\n";
const FORMAT_LOG: u8 = 3;
/// The block size of a store of format 3. It has one block for the header, 32 for the log, and then the
/// database.
pub(super) const BLOCK_BYTES: usize = 4096;
pub(super) const DATABASE_OFFSET: usize = (1 + 32) * BLOCK_BYTES;

/// The records of the backlog, oldest first. Adds its entries to `sum`.
pub(super) fn read_backlog(transaction: &ReadTransaction, sum: &mut Sum) -> Result<Vec<Record>, ReadError> {
    let mut records = Vec::new();
    let backlog = match transaction.open_table(BACKLOG) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(records),
        opened => opened?,
    };
    for entry in backlog.iter()? {
        let (lsn, commit) = entry?;
        sum.add((lsn.value(), commit.value()));
        let commit: Vec<Record> = postcard::from_bytes(commit.value())
            .map_err(|error| ReadError::Corrupt(format!("cannot decode a commit in the backlog: {error}")))?;
        records.extend(commit);
    }
    Ok(records)
}

/// Splits a store's file into the blocks of its write-ahead log, if it has one, and its database.
pub(super) fn split(file: &[u8]) -> Result<(&[u8], &[u8]), ReadError> {
    match file.strip_prefix(MAGIC).and_then(<[u8]>::first) {
        None => Ok((&[], file)),
        Some(&FORMAT_LOG) => {
            let (front, database) =
                file.split_at_checked(DATABASE_OFFSET).ok_or_else(ReadError::truncated)?;
            Ok((&front[BLOCK_BYTES..], database))
        }
        Some(&other) => Err(ReadError::OtherFormat(other.into())),
    }
}

/// The records in `log` that follow a database with `lsn` commits and the sum `base`, and the count of
/// commits with them.
///
/// Only the newest entry may be missing, as after a power cut while it was written. A gap means that the
/// store is corrupt.
pub(super) fn read_log(log: &[u8], mut lsn: Lsn, base: Sum) -> Result<(Vec<Record>, Lsn), ReadError> {
    let mut later = BTreeMap::new();
    for body in log.chunks(BLOCK_BYTES).filter_map(intact_body) {
        let entry: LogEntry = postcard::from_bytes(body).map_err(|error| {
            ReadError::Corrupt(format!("cannot decode a commit in the write-ahead log: {error}"))
        })?;
        if entry.lsn > lsn {
            later.insert(entry.lsn, entry);
        }
    }
    let mut records = Vec::new();
    for entry in later.into_values() {
        if entry.lsn.0 - lsn.0 > 1 || entry.base != base.to_bytes() {
            let why = format!("commits before commit {} are missing", entry.lsn.0);
            return Err(ReadError::Corrupt(why));
        }
        records.extend(entry.records);
        lsn = entry.lsn;
    }
    Ok((records, lsn))
}

/// One commit in the write-ahead log.
#[derive(Deserialize)]
struct LogEntry {
    lsn: Lsn,
    /// The sum of the database that the commit follows.
    base: [u8; 16],
    records: Vec<Record>,
}

/// A block is `checksum (16 bytes) | length (2 bytes, little endian) | body | zeros`. None if it is unused or
/// torn.
fn intact_body(block: &[u8]) -> Option<&[u8]> {
    let (checksum, rest) = block.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let body = rest.get(..u16::from_le_bytes(*length).into())?;
    let mut sum = Sum::default();
    sum.add((&[], body));
    (sum == Sum::from_bytes(*checksum)).then_some(body)
}
