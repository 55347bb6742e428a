//! The files of a store, the tables of its database, and their keys.

use redb::TableDefinition;

/// The newest format of a store; a daemon opens no later one. A database has this format from the first
/// commit with a hand-back.
pub const FORMAT_VERSION: u32 = 6;
/// The format of a database from the first commit with a conditional write of an attribute.
pub(super) const FORMAT_CONDITIONS: u32 = 5;
/// The format of a database from the first commit with a membership or a committed configuration.
pub(super) const FORMAT_CHANGES: u32 = 4;
/// The format of a database without such records.
pub(super) const FORMAT_PLAIN: u32 = 1;

/// The store's name in the state directory.
pub const FILE: &str = sitegate_config::STORE_FILE;
/// The name under which a store is built, so that an incomplete one is never opened.
pub(super) const FILE_NEW: &str = "store.redb.new";
/// The lock's name in the state directory.
pub(super) const LOCK: &str = "lock";

/// Postcard of [`Slot`](sitegate_protocol::Slot) to postcard of [`Record`](sitegate_protocol::Record).
pub(super) const RECORDS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("records");

/// Facts about the whole store, under the keys below.
pub(super) const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
/// The format, 32 bits, little endian.
pub(super) const META_FORMAT: &str = "format";
/// Postcard of [`OwnerRecord`](super::owner::OwnerRecord).
pub(super) const META_OWNER: &str = "owner";
/// The creation time of the file in which a daemon last used the store: ns since 1970, 128 bits, little
/// endian. Missing before the first start.
pub(super) const META_FILE: &str = "file";
/// The count of commits, 64 bits, little endian.
pub(super) const META_LSN: &str = "lsn";
/// The [`Sum`](super::sum::Sum) of all records, the owner, the count of commits and any backlog, 128 bits,
/// little endian.
pub(super) const META_SUM: &str = "sum";
