//! Changes of the configuration: from the files, and from the quorum.

pub mod candidate;
pub(crate) mod follow;
pub mod following;
pub mod member_list;
pub(crate) mod outdated;
