//! The changes to the configuration files that add a ticket to a running formation, or remove one.

pub mod draft;
pub mod edit;
pub mod http_check;
pub mod limits;
pub mod retime;
