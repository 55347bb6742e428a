//! Events: what happened in the formation, as people want to read it.
//!
//! The *story* is derived from the journals on request. Each member condenses its own journal into an [`Account`] with a [`Reader`],
//! and the member that was asked merges the accounts in a [`Merger`]. *Live* events come from the snapshots and the list of problems,
//! and are kept in [`Events`]. Both use the same ids and sentences.

mod account;
mod fold;
mod merge;
mod problems;
mod reader;
pub mod time;
mod transfer;

pub use account::Account;
pub use merge::{Merger, Selection};
pub use problems::draft;
pub use reader::Reader;

/// The events of this member.
#[derive(Debug, Default)]
pub struct Events {
    /// Held while a story of many tickets is merged, which bounds the memory for stories.
    pub(crate) merging: tokio::sync::Mutex<()>,
    /// Held while the journal is read for many tickets.
    pub(crate) reading_many: std::sync::Arc<tokio::sync::Mutex<()>>,
    /// Held while the journal is read for one ticket.
    pub(crate) reading_one: std::sync::Arc<tokio::sync::Mutex<()>>,
}
