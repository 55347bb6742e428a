//! A store's file: a block that says what it is, the blocks of the [write-ahead log](super::wal), and then the database. In one file they
//! are copied, handed over and put back in time together.
//!
//! The first builds made files with nothing but the database. Those stay as they are, and go without a log.

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use redb::{BackendError, StorageBackend};

use super::layout::{BLOCK_BYTES, DATABASE_OFFSET, FORMAT_FILE, MAGIC, WAL_BLOCKS};

/// One block of the file.
pub(super) type Block = [u8; BLOCK_BYTES];

/// The file. Clones share it. As a [`StorageBackend`] it is the part that belongs to the database.
#[derive(Clone, Debug)]
pub(super) struct StoreFile {
    whole: Arc<dyn StorageBackend>,
    /// Where the database begins, in bytes.
    offset: u64,
}

/// Why a file, or the database in it, was not opened.
#[derive(Debug)]
pub(super) enum NotOpened {
    OtherFormat(u32),
    Database(redb::DatabaseError),
}

impl<E: Into<redb::DatabaseError>> From<E> for NotOpened {
    fn from(error: E) -> Self {
        Self::Database(error.into())
    }
}

impl StoreFile {
    /// Lays out an empty one. The log's blocks are written, not only reserved: then a commit changes nothing else on the disk.
    pub(super) fn create(whole: impl StorageBackend) -> io::Result<Self> {
        let mut front = [&MAGIC[..], &[FORMAT_FILE]].concat();
        front.resize(DATABASE_OFFSET, 0);
        whole.set_len(DATABASE_OFFSET as u64)?;
        whole.write(0, &front)?;
        Ok(Self { whole: Arc::new(whole), offset: DATABASE_OFFSET as u64 })
    }

    /// One that was there. `UnexpectedEof` if it ends before its database, where redb would begin a new one.
    pub(super) fn open(whole: impl StorageBackend) -> Result<Self, NotOpened> {
        let too_short = || io::Error::new(io::ErrorKind::UnexpectedEof, "it ends too early").into();
        let (length, mut first) = (whole.len()?, [0; MAGIC.len() + 1]);
        if length < first.len() as u64 {
            return Err(too_short());
        }
        whole.read(0, &mut first)?;
        let offset = match first.strip_prefix(MAGIC).map(|format| format[0]) {
            None => 0,
            Some(FORMAT_FILE) => DATABASE_OFFSET as u64,
            Some(other) => return Err(NotOpened::OtherFormat(other.into())),
        };
        if length <= offset {
            return Err(too_short());
        }
        Ok(Self { whole: Arc::new(whole), offset })
    }

    /// How many blocks its log has.
    pub(super) const fn wal_blocks(&self) -> u64 {
        if self.offset == 0 { 0 } else { WAL_BLOCKS as u64 }
    }

    /// Block `number` of the log, which is a ring.
    pub(super) fn read_wal(&self, number: u64, block: &mut Block) -> io::Result<()> {
        self.whole.read(self.place(number), block)
    }

    /// The same, written and synced.
    pub(super) fn write_wal(&self, number: u64, block: &Block) -> io::Result<()> {
        self.whole.write(self.place(number), block)?;
        self.whole.sync_data()
    }

    const fn place(&self, number: u64) -> u64 {
        (1 + number % self.wal_blocks()) * BLOCK_BYTES as u64
    }

    /// A damaged database may name any place.
    fn shifted(&self, place: u64) -> io::Result<u64> {
        place.checked_add(self.offset).ok_or_else(|| io::ErrorKind::InvalidInput.into())
    }
}

impl StorageBackend for StoreFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.whole.len()?.saturating_sub(self.offset))
    }

    fn read(&self, place: u64, out: &mut [u8]) -> io::Result<()> {
        self.whole.read(self.shifted(place)?, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.whole.set_len(self.shifted(length)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.whole.sync_data()
    }

    fn write(&self, place: u64, data: &[u8]) -> io::Result<()> {
        self.whole.write(self.shifted(place)?, data)
    }

    fn close(&self) -> io::Result<()> {
        self.whole.close()
    }

    // The places of locks are only names. They keep a second process out even if somebody has removed the lock file.

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        // Earlier releases left the file readable, and a reader can hold a lock. Only a writer's lock excludes a shared one.
        let first_byte = (Bound::Included(0), Bound::Excluded(1));
        Ok(self.whole.try_lock_range(start, end)?
            || self.whole.try_lock_shared_range(first_byte.0, first_byte.1)?)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.whole.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.whole.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.whole.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.whole.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.whole.query_lock_range(start, end)
    }
}
