//! Where each ticket will run, and what is wrong with the formation, from the state of one member and the reports of the others.
//!
//! Nothing here does I/O or reads a clock, so the simulator checks the same code that the daemons run.

mod databases;
pub mod example;
mod forecast;
mod formation;
mod outlook;
mod quorum;
mod report;
mod seen;
mod snapshot;
mod survey;
mod symptom;

pub use forecast::Prospects;
pub use formation::{Formation, expiry, timestamp, unix_seconds};
pub use outlook::{Outlook, OwnServices, ReportedServices};
pub use quorum::{Quorum, Voter};
pub use report::{REPORTED_MAX, Report, ReportedLink, ReportedProblem, Runs};
pub use seen::Seen;
pub use snapshot::{Counts, Snapshot, Ticket, Tickets, Transfers, nothing_known};
pub use survey::{Holdings, Survey, Surveyor};
pub use symptom::{Finding, Folded, Scope, Symptom, TicketSample, digest};
