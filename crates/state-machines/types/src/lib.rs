//! The types that all parts of sitegate share: ticket names, tokens, the two clocks, deadlines, and the
//! states of resources.
//!
//! Their serialized forms are used on sockets and disks.

#![no_std]

extern crate alloc;

mod arming;
mod attribute;
mod extension;
mod name;
pub mod recovery;
mod resource;
pub mod roll;
mod table;
mod time;
mod timers;
mod token;
pub mod words;

pub use arming::Arming;
pub use attribute::is_foreign;
pub use extension::{CohortId, Extension, Whose};
pub use name::{NAME_BYTES_MAX, Name, NameError, REASON_BYTES_MAX, Reason};
pub use resource::{Activity, Health, Notice, Phase, Proof, Receipt, Refusal, State};
pub use table::Table;
pub use time::{Boot, Deadline, Drift, Guard, Now, Raw, Span};
pub use timers::{Timeouts, Timers};
pub use token::{Incarnation, Token};
