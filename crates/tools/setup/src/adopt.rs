//! Takes running services over, and hands them back (docs/adoption.md, docs/backups.md). It names no product.
//!
//! **At every moment a service runs at one site at most. When a command ends it serves there, or the record lists what
//! is left, and the command says so.**
//!
//! The engine decides, and reaches hosts only through the traits in `machine` and `remote`:
//!
//! - The workstation leads the sites through the stages in `sequence`. `group` chooses the way of `ticket hand-back` and
//!   `ticket adopt`, and `removal` is `ticket remove`.
//! - A host carries the stages out in `site`, with `take_over` and `undo`, and the orders of a hand-back in `hand_back`.
//!
//! `this_host` is the real machine. It works out its steps again at each stage, from what it still lacks, so an interrupted
//! command can be repeated. It writes each change to its record before making it. `sweep` fails every step on a fake one.
//!
//! Three rules keep an undo safe:
//!
//! - At the site with the data, only `take_over` stops a service or changes the next boot. It runs as a unit, which
//!   finishes or undoes its work without the workstation, also after a reboot.
//! - The other sites' plans are withheld until that unit is gone, so no other site can have had the ticket, unless this
//!   one is attested dead.
//! - An undo starts nothing after the quorum has refused it.
//!
//! A *live* service never stops, and may have several hosts at a site. `sequence/live.rs` shields it while its ticket changes.
//!
//! Secrets travel only on standard input and output.

mod args;
mod boot_order;
mod choice;
mod group;
mod hand_back;
mod inquiry;
mod location;
mod machine;
pub mod on_host;
mod own_unit;
mod quorum;
mod remote;
mod removal;
mod restore;
mod sequence;
pub(crate) mod service;
mod site;
mod standing;
mod steps;
#[cfg(test)]
mod sweep;
mod take_over;
mod this_host;
mod undo;

pub use args::{AdoptArgs, PrepareArgs};
pub use choice::Group;
pub use group::{Adopted, GroupCommand, GroupState};
pub use remote::Remote;
pub use removal::{Removal, remove};
pub use sequence::{Left, Preparation, Undone};
pub use standing::site_with_data;
