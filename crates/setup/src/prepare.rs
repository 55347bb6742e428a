//! `--prepare` and `--adopt`: takes running services over, or leaves them as they were (docs/adoption.md).
//!
//! The workstation leads the sites through the stages in `sequence`. A site works out its steps again at each stage, from
//! what it still lacks, so an interrupted command can be repeated. It writes each change to its `record` before making it.
//!
//! Two rules keep an undo safe:
//!
//! - At the site with the data, only `take_over` stops a service or changes the next boot. It runs as a unit, which
//!   finishes or undoes its work without the workstation, also after a reboot.
//! - The other sites' plans are withheld until that unit is gone, so no other site can have had the ticket.
//!
//! Secrets travel only on standard input and output.

mod args;
mod block;
pub(crate) mod change;
mod choice;
mod compose;
mod files;
pub(crate) mod host_file;
pub(crate) mod leftovers;
pub(crate) mod location;
pub(crate) mod mariadb;
mod message;
pub(crate) mod note;
pub(crate) mod own_unit;
mod plan;
mod postgres;
mod programs;
pub(crate) mod quorum;
pub(crate) mod record;
mod relocation;
mod sequence;
mod site;
mod snapshots;
mod ssh_access;
mod sshd;
pub(crate) mod steps;
pub mod take_over;
pub(crate) mod undo;
pub(crate) mod units;
mod unversioned;

pub use args::{AdoptArgs, PrepareArgs};
pub use choice::Group;
pub use quorum::site_with_data;
pub use sequence::{Preparation, Undone};
pub use site::on_host;
