//! The one list of problems, and the forecasts of failovers. Status, metrics, events and the dashboard all show what is computed here.
//!
//! A [`Monitor`] runs on the API's thread, so it neither delays the loop nor stops with it. Each assessment has these steps:
//!
//! 1. `members` turns what this member sees of the others into debounced facts.
//! 2. `survey` visits all tickets, but only if they or the inputs of `forecast` have changed.
//! 3. `formation`, `own` and `survey` name *symptoms*: what is wrong at this moment.
//! 4. `tracker` turns symptoms that outlast their grace into problems, with a start time and an occurrence.
//! 5. What only this member can see goes into its report, and the reports of the others are merged into the list.

mod databases;
mod disk_probe;
mod forecast;
mod formation;
mod members;
mod monitor;
mod outlook;
mod own;
mod quorum;
mod survey;
mod symptom;
#[cfg(test)]
mod tests;
mod tracker;

pub use disk_probe::DiskProbe;
pub(crate) use members::Sighting;
pub use monitor::Monitor;
pub(crate) use monitor::{ASSESS_EVERY, Inputs};
pub(crate) use outlook::Outlook;
pub(crate) use own::Host;
pub(crate) use quorum::{Quorum, Voter};
