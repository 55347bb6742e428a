//! The state that the parts of one process share.

pub mod live;
pub mod metrics;
pub mod settings;
pub mod shared;
