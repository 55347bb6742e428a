//! What every command says, and how it ends: data goes to standard output, everything else to standard error. `exit.rs` lists how
//! the program ends.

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
