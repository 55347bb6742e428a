//! Where everything lies: the files of a store, the tables of its database, and their keys.

use redb::TableDefinition;

/// The newest format of a store; a daemon opens no later one. A database says so of itself from the commit on that first has a
/// membership or a committed text, with or without a backlog.
pub const FORMAT_VERSION: u32 = 4;

/// What a file with a write-ahead log says of itself at its beginning.
pub(super) const FORMAT_FILE: u8 = 3;

/// What a database says of itself while it has no backlog. Where it is all of the file, builds that know of none can open it.
pub(super) const FORMAT_PLAIN: u32 = 1;
/// The same while it has one.
pub(super) const FORMAT_BACKLOG: u32 = 2;

/// Whether a database that says so can be read.
pub(super) const fn is_known(format: u32) -> bool {
    matches!(format, FORMAT_PLAIN | FORMAT_BACKLOG | FORMAT_VERSION)
}

/// How files begin from format 3 on. The next byte is the format.
pub(super) const MAGIC: &[u8; 15] = b"sitegate store\n";
/// What a disk writes without touching its neighbours, in bytes: a page of memory, and the largest usual sector.
pub(super) const BLOCK_BYTES: usize = 4096;
/// Blocks of the write-ahead log: after so many small commits comes a transaction.
pub(super) const WAL_BLOCKS: usize = 32;
/// Where the database begins in a store's file, in bytes.
pub const DATABASE_OFFSET: usize = (1 + WAL_BLOCKS) * BLOCK_BYTES;

/// The file's name in the state directory.
pub(crate) const FILE: &str = "store.redb";
/// Where it is made, so that a half-made one is never taken for one.
pub(super) const FILE_NEW: &str = "store.redb.new";
/// The lock's name in the state directory.
pub(super) const LOCK: &str = "lock";
/// Postcard of [`Slot`](sitegate_protocol::Slot) to postcard of [`Record`](sitegate_protocol::Record).
pub(super) const RECORDS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("records");
/// Commits that are later than all in [`RECORDS`]: their count, 64 bits, big endian, to postcard of a list of records. Missing until there
/// has been one.
pub(super) const BACKLOG: TableDefinition<&[u8], &[u8]> = TableDefinition::new("backlog");

/// What is told about the whole, by the names below.
pub(super) const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
/// [`FORMAT_VERSION`], [`FORMAT_BACKLOG`] or [`FORMAT_PLAIN`], little endian.
pub(super) const META_FORMAT: &str = "format";
/// Postcard of [`OwnerRecord`](super::owner::OwnerRecord).
pub(super) const META_OWNER: &str = "owner";
/// When the file was created in which a daemon last worked with it: ns since 1970, 128 bits, little endian. Missing before that.
pub(super) const META_FILE: &str = "file";
/// The count of commits, 64 bits, little endian.
pub(super) const META_LSN: &str = "lsn";
/// The [`Sum`](super::sum::Sum) of all records, of the backlog and of the rest of [`META`] but itself, the format and the file, 128 bits, little endian.
pub(super) const META_SUM: &str = "sum";
