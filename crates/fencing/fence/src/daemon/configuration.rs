//! The fence plans in force, and how an edit of `fenced.toml` changes them.

pub(super) mod bound;
pub(super) mod deferred;
pub(super) mod plans;
pub(super) mod reload;
pub(super) mod removed;
pub(super) mod restart;
pub(super) mod review;
