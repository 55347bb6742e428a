//! The deadman: fences a resource at its deadline unless that is extended, whatever has happened to the
//! client that armed it.
//!
//! It is a state machine without I/O, clock or randomness. The same code runs in `sitegate-fenced` and in the
//! simulator.
//!
//! # Contract
//!
//! 1. Every method that takes `now` may change the state. Call [`Deadman::take`] after it, or after several
//!    such calls, and carry out the [`Step`] before the next turn: publish the leases, write the saves in
//!    order, start the orders, and send the notices.
//! 2. A refused request returns a [`Refusal`] at once. Any other request is answered by a [`Notice`], in this
//!    step or a later one. Report nothing else to a client as done.
//! 3. Write [`Save`]s strictly in order, and pass [`Saved`] or [`Unsaved`] back.
//! 4. Answer every [`Directive`] except `Cancel` by calling `…_done` with its run. Late answers are harmless.
//! 5. Call [`Deadman::tick`] when [`Deadman::next_timeout`] has passed on either clock. Early calls are
//!    harmless.
//! 6. `now` never goes back on either clock.
//!
//! [`Notice`]: sitegate_types::Notice
//! [`Refusal`]: sitegate_types::Refusal

#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod cohort;
mod deadman;
mod error;
mod fence;
mod lease;
mod resource;
mod step;
#[cfg(test)]
mod tests;
mod view;

pub use cohort::NotExtended;
pub use deadman::{Deadman, RETRY_PAUSE_NS};
pub use error::ActionError;
pub use lease::{Changes, ExecRefusal, Lease, Leases, may_exec};
pub use resource::{InUse, Schedule};
pub use sitegate_types::{Phase, State};
pub use step::{Acts, Directive, Record, RunId, Save, Saved, Step, Unsaved};
pub use view::View;
