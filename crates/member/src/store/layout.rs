//! Where everything lies: the files of a store, the tables of its database, and their keys.

use redb::TableDefinition;

/// The newest version of what lies in the database; a daemon opens no later one.
pub const FORMAT_VERSION: u32 = 2;

/// The version while there is no backlog, which builds that know of none can open.
pub(super) const FORMAT_PLAIN: u32 = 1;

pub(super) const fn is_known(format: u32) -> bool {
    matches!(format, FORMAT_PLAIN..=FORMAT_VERSION)
}

/// The database's name in the state directory.
pub(super) const FILE: &str = "store.redb";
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
/// [`FORMAT_VERSION`] or [`FORMAT_PLAIN`], little endian.
pub(super) const META_FORMAT: &str = "format";
/// Postcard of [`OwnerRecord`](super::owner::OwnerRecord).
pub(super) const META_OWNER: &str = "owner";
/// When the file was created in which a daemon last worked with it: ns since 1970, 128 bits, little endian. Missing before that.
pub(super) const META_FILE: &str = "file";
/// The count of commits, 64 bits, little endian.
pub(super) const META_LSN: &str = "lsn";
/// The [`Sum`](super::sum::Sum) of all records, of the backlog and of the rest of [`META`] but itself, the format and the file, 128 bits, little endian.
pub(super) const META_SUM: &str = "sum";
