//! The interface between the fence daemon and the resources that a ticket gates, `fenced.toml`, and the keys
//! of each back end.
//!
//! A back end is one module with two types. Its [`Settings`] are a parsed hook or level of `fenced.toml`, and
//! read their own [`Keys`]. Its [`Backend`] acts on them: start, stop, status, fence and check. One line adds
//! it to a [`Registry`].
//!
//! The two are separate because `sitegated` validates `fenced.toml` and runs nothing: it registers only the
//! settings of a back end that needs a large library.
//!
//! The configuration and the daemon know back ends only as [`Driver`]s and [`Cluster`]s.

mod attempt;
mod backend;
mod check;
pub mod cluster;
pub mod config;
mod driver;
pub mod drivers;
mod error;
mod keys;
pub mod leases;
mod machine;
pub mod program;
mod registry;
mod sequence;
mod settings;
mod thread;
mod value;
mod verb;

pub use attempt::Attempt;
pub use backend::{Backend, Health, Outcome, Presence, Review, found, printed_facts, tested};
pub use check::{CheckContext, Findings, LevelSpans, Usage};
pub use cluster::{Cluster, Roster};
pub use driver::{AnyDriver, Driver, Entry};
pub use error::BackendError;
pub use keys::{Keys, Reported, limit};
pub use machine::{Machine, RebootMethod, WatchdogConfig};
pub use program::BoxFuture;
pub use registry::Registry;
pub use sequence::{NoMachine, STEPS_MAX, Step};
pub use settings::{Descriptor, Effect, HookSyntax, Reach, Settings};
pub use sitegate_fence_client::facts::{Fact, Facts};
pub use thread::{off_loop, on_thread};
pub use value::Table;
pub use verb::{CHANGING, CRASHED, ENDED, FRAGILE, NOT_RUNNING, UNPROVEN, Verb, report_by};
