//! Migration from booth: reads its configuration as booth does, and converts it.
//!
//! [`Conf::parse`] accepts what booth accepts, and does not check values that sitegate discards. [`import`]
//! makes the files of a formation, which pass `sitegate check`, and reports the conversion of every line.
//! [`export`] is the way back. [`follow`] applies later changes of a booth.conf.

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
pub use import::{Additions, Became, Choices, Imported, MemberFiles, import, import_with};
pub use read::read;
pub use ticket::Ticket;
