//! A set-up command's changes to a host: the plan of its steps, the record from which they are undone, and the files
//! and ssh access that most steps change.

pub(crate) mod block;
pub(crate) mod change;
pub(crate) mod errors;
pub(crate) mod host_file;
pub(crate) mod leftovers;
pub(crate) mod message;
pub(crate) mod moves;
pub(crate) mod note;
pub(crate) mod plan;
pub(crate) mod programs;
pub(crate) mod record;
pub(crate) mod relocation;
pub(crate) mod ssh_access;
pub(crate) mod sshd;
