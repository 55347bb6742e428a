//! Cohorts: armed resources that share a deadline, which one request sets for all of them.

use alloc::collections::BTreeSet;

use sitegate_types::{Deadline, Incarnation, Name};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Cohort {
    pub(crate) deadline: Deadline,
    /// The incarnation of the client that formed the cohort.
    pub(crate) incarnation: Incarnation,
    pub(crate) members: BTreeSet<Name>,
    /// Whether no member has left the cohort.
    pub(crate) is_whole: bool,
}

/// A cohort's deadline was not set, because a member has left, or because the old or the new deadline has
/// passed. The client has to list the resources again, and then gets a result for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotExtended;
