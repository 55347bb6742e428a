//! The administrators' pending commands.

mod attributes;
pub(crate) mod commands;

use std::collections::BTreeMap;

use sitegate_protocol::{Command, CommandId};

use crate::clock::Time;

/// The commands of a run.
#[derive(Default)]
pub struct Workload {
    next: u64,
    /// Pending commands, each with its member and when it was issued.
    pub open: BTreeMap<CommandId, (Command, usize, Time)>,
    pub(crate) done: u64,
}
