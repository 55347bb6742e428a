//! Where each ticket will run, and what is wrong with the formation, from the state of one member and the
//! reports of the others.
//!
//! [`Facts::settle`] is the one answer to where a ticket runs. Health settles the facts as they are, a
//! forecast first loses the holder, a dry run adds its command, and `config apply` its settings. The rules
//! themselves are the protocol's.
//!
//! Nothing here does I/O or reads a clock, so the simulator checks the same code that the daemons run.

mod causes;
mod commands;
mod condition;
mod databases;
pub mod example;
mod facts;
mod forecast;
mod formation;
mod group;
mod incidents;
mod ledger;
mod outlook;
mod prospects;
mod quorum;
mod recovery;
mod replication;
mod report;
mod seen;
mod settle;
mod snapshot;
mod subject;
mod survey;
mod symptom;
mod words;

pub use commands::{Objection, Stop};
pub use databases::lost_primary;
pub use facts::{Change, Facts};
pub use formation::{Formation, expiry, unix_seconds};
pub use incidents::{Incidents, Notice};
pub use ledger::{Ledger, Level};
pub use outlook::{Outlook, OwnServices, ReportedServices};
pub use prospects::Prospects;
pub use quorum::{Quorum, Voter};
pub use report::{PeerReport, REPORTED_MAX, Readiness, ReportedLink, ReportedProblem, Runs};
pub use seen::Seen;
pub use settle::{Obstacle, Outcome, Route, Start};
pub use snapshot::{Counts, Snapshot, Ticket, Tickets, Transfers, nothing_known};
pub use subject::Findings;
pub use survey::{Holdings, Survey, Surveyor};
pub use symptom::{Folded, OwnProblem, Scope, Symptom, TicketSample, digest};
pub use words::timestamp;
