//! The target of a kill, and the ways to recognise its processes.

use std::collections::BTreeSet;

use crate::cgroup::Cgroup;
use crate::process::Process;

/// The environment variable that marks every process of a program.
pub const MARK_VARIABLE: &str = "SITEGATE_CONTAINMENT";

/// The processes to kill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The value of [`MARK_VARIABLE`] in the target's processes. Processes whose mark continues it after a
    /// `/` belong to the target too.
    pub mark: String,
    /// Control groups all of whose processes belong to it.
    pub cgroups: Vec<Cgroup>,
    /// Processes that belong to the target, whatever mark they bear.
    pub processes: BTreeSet<Process>,
}
