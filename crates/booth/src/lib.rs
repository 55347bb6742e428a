//! For those who come from booth: its configuration, read as booth reads it, and what it becomes here.
//!
//! [`Conf::parse`] accepts what booth accepts, and does not check values that sitegate discards. [`import`] makes the files of a
//! formation from it, which pass `sitegate check`, and says of every line what it has become. [`export`] is the way back. [`follow`] takes over what changes in a booth.conf later.

mod conf;
mod entry;
mod export;
mod files;
mod follow;
mod import;
mod read;
#[cfg(test)]
mod tests;
mod ticket;

pub use conf::{Conf, Peer};
pub use export::{Exported, export};
pub use follow::{HostFiles, follow};
pub use import::{Became, Choices, Imported, MemberFiles, import};
pub use read::read;
pub use ticket::Ticket;
