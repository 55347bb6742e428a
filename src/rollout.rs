//! Brings the directory from `create` and the members' hosts into line, over ssh.
//!
//! The hosts are the truth for their files. Every command first merges their edits into the directory, and only then sends its own.

pub(crate) mod bundles;
pub(crate) mod follow;
pub(crate) mod installed;
mod merge;
pub(crate) mod probe;
pub(crate) mod survey;
