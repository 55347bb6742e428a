//! The journal: a member's decisions and their reasons, with both clocks and the time of day. Members write
//! it, and `sitegate verify` proves from it that no two leases overlapped. Both use the types of this crate.
//!
//! The journal is a directory of files with one JSON object a line. [`content`] defines every kind of entry:
//! nothing else can be written, and readers recognise kinds that they do not know. Each line ends with a
//! SHA-256 over the previous line's hash and its own bytes ([`chain`]), so a changed or missing line breaks
//! all later ones. The journal is bounded ([`files`]): when there are too many files, the oldest goes to the [`archive`].
//! Entries are synced only after a change of holder or a drill, so a power failure may lose the last of them, and nothing else.

pub mod archive;
pub mod chain;
pub mod content;
mod entry;
pub mod files;
mod lines;
mod redact;
mod writer;

pub use chain::{Broken, Chain, ChainError, ChainHash, verify};
pub use content::{Content, Unread};
pub use entry::{Draft, Entry, History, Moment};
pub use files::{FILE_BYTES_MAX, FILES_MAX, read_all, read_newest, read_since};
pub use redact::redacted;
pub use writer::Journal;
