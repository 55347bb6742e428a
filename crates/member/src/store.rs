//! What a member must not forget, on disk: one redb database with one entry for each [`Slot`](sitegate_protocol::Slot) of the protocol,
//! and in the same file a write-ahead log for the newest small commits.
//!
//! `init` creates it, once; daemons only open it. `Missing` and `Corrupt` are different errors and neither is ever a
//! "first boot": a member that begins with nothing could vote twice. A failed commit is final.

mod commit;
mod contents;
mod copy;
mod error;
mod file;
pub(crate) mod layout;
mod open;
mod owner;
mod proof;
mod records;
mod sum;
#[cfg(test)]
mod tests;
mod wal;

pub use commit::{Loaded, Store};
pub use error::{CommitError, CreateError, OpenError};
pub use layout::{DATABASE_OFFSET, FORMAT_VERSION};
pub use open::{create, open};
pub(crate) use open::{identity_in, is_there, receive};
pub use owner::Owner;
pub use proof::{ProofError, RunRecord, withdraw_proof};
