//! Requests to a member: finding it, calling it, and interpreting its reply.

pub(crate) mod client;
pub(crate) mod place;
pub(crate) mod view;
