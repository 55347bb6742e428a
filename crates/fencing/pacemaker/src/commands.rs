//! Commands that talk to Pacemaker without a daemon.

pub mod prove;
pub mod runnable;
