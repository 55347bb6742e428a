//! A member's durable state: one redb database with one entry for each [`Slot`](sitegate_protocol::Slot) of
//! the protocol. Each commit is one transaction.
//!
//! `init` creates the store, once; daemons only open it. `Missing` and `Corrupt` are different errors and
//! neither is ever a "first boot": a member that begins with nothing could vote twice. After a failed
//! commit, the store takes no other until it has been rewritten.
//!
//! | Format | File | Opening it |
//! |---|---|---|
//! | 1 | the database | |
//! | 2 | the database, with a backlog of large commits | merges the backlog in one transaction |
//! | 3 | a write-ahead log, then a database of another format | merges log and backlog into a new file, and renames that file |
//! | 4 | the database, with records that only a change of members or `config apply` writes | |
//!
//! A store is written in format 1 for as long as its records allow, because every release reads that format:
//! a rollback needs no conversion.

mod commit_proof;
mod contents;
mod database;
mod directory;
mod error;
mod file;
mod layout;
mod legacy;
pub mod older;
mod owner;
mod records;
mod sum;
#[cfg(test)]
mod tests;

pub use commit_proof::{CommitProof, CommitProofError, withdraw_commit_proof};
pub use database::{Loaded, Store};
pub use directory::{create, open, open_once_free, open_with_faults, receive};
pub(crate) use directory::{identity_in, is_there, rewrite};
pub use error::{CommitError, CreateError, OpenError};
pub use file::FaultPoint;
pub use layout::{FILE, FORMAT_VERSION};
pub use owner::Owner;
