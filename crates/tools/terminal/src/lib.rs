//! The output and exit codes of all commands. Data goes to standard output, and everything else to standard
//! error.

pub mod ask;
pub mod connection;
pub mod diff;
pub mod exit;
pub mod failure;
pub mod manual;
pub mod output;
pub mod progress;
pub mod style;
pub mod table;
pub mod timeout;
