//! The one list of problems, and the forecasts of failovers. Status, metrics, events and the dashboard all
//! show these results.
//!
//! A [`Monitor`] runs on the API's thread, so it neither delays the loop nor stops with it. Each assessment
//! has these steps:
//!
//! 1. `members` turns this member's view of the others into debounced facts.
//! 2. [`sitegate_assess`] surveys all tickets, but only if they or the members have changed.
//! 3. That package and `own` find *symptoms*: the faults at this moment.
//! 4. `tracker` turns symptoms that outlast their grace into problems, with a start time and an occurrence.
//! 5. Problems that only this member can see go into its report, and the reports of the others are merged
//!    into the list. Each problem that follows from another names that cause.

mod disk_probe;
pub mod impact;
mod members;
mod monitor;
mod own;
#[cfg(test)]
mod tests;
mod tracker;

pub use disk_probe::DiskProbe;
pub(crate) use members::Sighting;
pub use monitor::Monitor;
pub(crate) use monitor::{ASSESS_EVERY, Inputs, Running};
pub(crate) use own::Host;
