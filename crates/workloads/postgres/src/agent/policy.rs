//! The agent's decisions: observations in, actions out. No I/O.

pub(super) mod cancels;
#[cfg(test)]
mod model;
pub(super) mod progress;
pub(super) mod rebuild;
pub(super) mod standby;
