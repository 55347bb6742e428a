//! `fenced.toml`, parsed into what cannot be wrong any more.

pub(crate) mod accepted;
pub(crate) mod check;
pub(crate) mod deferred;
pub(crate) mod findings;
mod load;
pub(crate) mod machine;
mod model;
mod raw;
mod resource;
pub(crate) mod spans;
#[cfg(test)]
mod tests;

pub use findings::Findings;
pub use machine::{ContainmentChoice, WatchdogConfig};
pub use model::{Config, DEFAULT_PATH};
pub use resource::{Hook, Join, Resource, Work};
pub use sitegate_host::log::{Log, LogFormat};
pub use spans::LevelSpans;
