//! Brings the directory from `create` and the members' hosts into line, over ssh.
//!
//! The hosts are the truth for their files. Every command first merges their edits into the directory, and
//! only then sends its own.

pub mod bundles;
pub mod certificates;
pub mod follow;
pub mod installed;
mod merge;
pub mod probe;
pub mod survey;
