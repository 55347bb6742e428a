//! The commands that administrators have given, as far as nobody has answered them.

mod attributes;
pub(crate) mod commands;

use std::collections::BTreeMap;

use sitegate_protocol::{Command, CommandId};

use crate::clock::Time;

/// The commands of a run.
#[derive(Default)]
pub(crate) struct Workload {
    next: u64,
    /// Given and not answered: the command, and where.
    pub(crate) open: BTreeMap<CommandId, (Command, usize, Time)>,
    pub(crate) done: u64,
}
