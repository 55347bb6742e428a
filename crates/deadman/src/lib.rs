//! The deadman: fences a resource at its deadline unless it is extended, whatever became of whoever armed it.
//!
//! A state machine without I/O, clock or randomness; the same code runs under `sitegate-fenced` and in the simulator.
//!
//! # Contract
//!
//! 1. Every method that takes `now` may change the state; [`Deadman::take`] is to be called after it (or after several
//!    of one turn) and its [`Step`] carried out before the next turn: publish the leases, then write the saves in order,
//!    begin the orders, tell the notices.
//! 2. A request that is refused comes back as a [`Refusal`] at once. One that is not will be answered by a [`Notice`], in
//!    this step or a later one; nothing else may be told to a client as done.
//! 3. [`Save`]s are written strictly in the order in which they came out; [`Saved`] (or [`Unsaved`]) goes back.
//! 4. Every [`Directive`] but `Cancel` is answered by `…_done` with its run. Late answers do no harm.
//! 5. [`Deadman::tick`] is called when [`Deadman::next_timeout`] has passed on either clock. Early calls do no harm.
//! 6. `now` never goes back on either clock.
//!
//! [`Notice`]: sitegate_types::Notice
//! [`Refusal`]: sitegate_types::Refusal

#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod cohort;
mod deadman;
mod fence;
mod lease;
mod resource;
mod step;
#[cfg(test)]
mod tests;
mod view;

pub use cohort::NotExtended;
pub use deadman::{Deadman, RETRY_PAUSE_NS};
pub use lease::{Barred, Changes, Lease, Leases, may_exec};
pub use resource::{InUse, Schedule};
pub use sitegate_types::{Phase, State};
pub use step::{Acts, Directive, Record, RunId, Save, Saved, Step, Unsaved};
pub use view::View;
