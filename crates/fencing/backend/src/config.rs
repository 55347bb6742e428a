//! `fenced.toml`, parsed into a valid [`Config`], and the fencing times that follow from it.
//!
//! This module names no back end. Each reads its own keys, through the [`Registry`](crate::Registry) that is
//! passed in.

mod driver_keys;
mod file;
pub mod keys;
mod parse;
mod plan;
mod resource;
#[cfg(test)]
mod tests;
mod written;

pub use file::{Config, ContainmentChoice, DEFAULT_PATH, DEFAULT_RUNTIME_DIR, Limits};
pub use parse::{ROSTER_TABLE, load, parse};
pub use plan::{Level, Plan};
pub use resource::{Hook, Join, Resource};
