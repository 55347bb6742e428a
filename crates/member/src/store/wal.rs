//! The write-ahead log: a small commit is one block and one sync, where a transaction of the database writes seven pages all over the file.
//!
//! What a store holds is its database, and then the entries of the log that follow the database's count of commits. Every transaction takes
//! all of those in, which frees their blocks. An entry has its block to itself, so that a write that tears harms no other.
//!
//! ```text
//! checksum (16 bytes) | length (2 bytes, little endian) | postcard of an Entry | zeros
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sitegate_protocol::{Lsn, Record};

use super::file::{Block, StoreFile};
use super::layout::BLOCK_BYTES;
use super::records::LARGE;
use super::sum::Sum;

const CHECKSUM_BYTES: usize = 16;
const HEAD_BYTES: usize = CHECKSUM_BYTES + size_of::<u16>();

/// See the module.
#[derive(Debug)]
pub(super) struct Wal {
    file: StoreFile,
    /// Of all entries that the database does not have, in order.
    records: Vec<Record>,
    /// Blocks that may be written. None before the first transaction of this process: what was read may have come from the page cache,
    /// and never have reached the disk.
    free: u64,
}

/// One commit.
#[derive(Serialize, Deserialize)]
struct Entry<R = Record> {
    lsn: Lsn,
    /// The sum of the database that it follows.
    base: [u8; 16],
    records: Vec<R>,
}

impl Wal {
    /// Reads the entries that follow a database with `lsn` commits and the sum `base`; gives the count of commits with them.
    ///
    /// Only the newest may be missing, as after a power cut while it was written. A gap is [`redb::Error::Corrupted`].
    pub(super) fn read(file: StoreFile, mut lsn: Lsn, base: Sum) -> Result<(Self, Lsn), redb::Error> {
        let (mut later, mut block) = (BTreeMap::new(), [0; BLOCK_BYTES]);
        for number in 0..file.wal_blocks() {
            file.read_wal(number, &mut block)?;
            later.extend(decode(&block)?.filter(|entry| entry.lsn > lsn).map(|entry| (entry.lsn, entry)));
        }
        let mut records = Vec::new();
        for entry in later.into_values() {
            if entry.lsn.0 - lsn.0 > 1 || entry.base != base.to_bytes() {
                let why = format!("it has commit {}, but not all that came before", entry.lsn.0);
                return Err(redb::Error::Corrupted(why));
            }
            records.extend(entry.records);
            lsn = entry.lsn;
        }
        Ok((Self { file, records, free: 0 }, lsn))
    }

    /// What the database does not have yet.
    pub(super) fn records(&self) -> &[Record] {
        &self.records
    }

    /// Makes commit `lsn` durable, after a database with the sum `base`. False if there is no room for it: then nothing was written.
    pub(super) fn append(&mut self, lsn: Lsn, base: Sum, records: &[&Record]) -> Result<bool, redb::Error> {
        // So that the transaction that takes them in is no large one.
        if self.free == 0 || self.records.len() + records.len() >= LARGE / 2 {
            return Ok(false);
        }
        let entry = Entry { lsn, base: base.to_bytes(), records: records.to_vec() };
        let Some(block) = encode(&entry) else { return Ok(false) };
        self.file.write_wal(lsn.0, &block)?;
        self.free -= 1;
        self.records.extend(records.iter().copied().cloned());
        Ok(true)
    }

    /// The database has all its records, durably.
    pub(super) fn taken_in(&mut self) {
        self.records = Vec::new();
        self.free = self.file.wal_blocks();
    }
}

/// None if it does not fit.
fn encode(entry: &Entry<&Record>) -> Option<Block> {
    let mut block = [0; BLOCK_BYTES];
    let (head, room) = block.split_at_mut(HEAD_BYTES);
    let body = postcard::to_slice(entry, room).ok()?;
    head[..CHECKSUM_BYTES].copy_from_slice(&checksum(body));
    head[CHECKSUM_BYTES..].copy_from_slice(&u16::try_from(body.len()).ok()?.to_le_bytes());
    Some(block)
}

/// None if the block was never written, or not all of it.
fn decode(block: &Block) -> Result<Option<Entry>, redb::Error> {
    let length = u16::from_le_bytes([block[CHECKSUM_BYTES], block[CHECKSUM_BYTES + 1]]);
    let body = block[HEAD_BYTES..].get(..length.into());
    let body = body.filter(|body| checksum(body) == block[..CHECKSUM_BYTES]);
    let entry = body.map(postcard::from_bytes).transpose();
    entry.map_err(|error| redb::Error::Corrupted(format!("a commit in its write-ahead log: {error}")))
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let mut sum = Sum::default();
    sum.add((&[], body));
    sum.to_bytes()
}
