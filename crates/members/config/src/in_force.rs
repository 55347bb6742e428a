//! The configuration in force: the files, overridden by what the quorum has committed.

pub(crate) mod committed;
pub(crate) mod effective;
pub(crate) mod rewrite;
