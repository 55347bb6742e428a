//! The output and exit codes of all commands. Data goes to standard output, and everything else to standard
//! error.

pub(crate) mod ask;
pub(crate) mod diff;
pub(crate) mod exit;
pub(crate) mod failure;
pub(crate) mod manual;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod style;
pub(crate) mod table;
pub(crate) mod timeout;
