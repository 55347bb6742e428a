//! A deterministic simulator: the real protocol ([`sitegate_protocol::Member`]) and the real deadman
//! ([`sitegate_deadman::Deadman`]) of every member in one thread, with a network, disks, clocks and processes
//! that fail as real ones do, and an observer that sees true time and everything that runs.
//!
//! A run is a seed: it draws the formation, the clocks, the faults and the commands. It ends with a calm
//! phase, in which faults stop and progress must follow. Every violation names its invariant
//! (docs/dev/protocol.md, "Invariants") and the one command that replays the run.
//!
//! Hidden modules are public only for the scenes in `tests/`. As unit tests, those would compile the simulator twice.

#[doc(hidden)]
pub mod checks;
#[doc(hidden)]
pub mod clock;
mod cloned_disk;
pub mod cost;
mod coverage;
#[doc(hidden)]
pub mod drive;
pub mod explore;
#[doc(hidden)]
pub mod fault;
mod fence_link;
#[doc(hidden)]
pub mod fence_request;
#[doc(hidden)]
pub mod fenced;
pub mod forecast;
mod groups;
mod machine;
mod maintenance;
#[cfg(sitegate_mutants)]
pub mod mutants;
mod network;
#[doc(hidden)]
pub mod node;
mod pages;
#[doc(hidden)]
pub mod plan;
mod planned_stops;
#[doc(hidden)]
pub mod predictions;
mod process;
mod programs;
mod reshape;
#[doc(hidden)]
pub mod rng;
mod run;
pub mod script;
mod story;
mod workload;
#[doc(hidden)]
pub mod world;

pub use checks::Violation;
pub use coverage::Coverage;
pub use drive::{Driven, drive};
pub use plan::{Options, Plan};
pub use run::{Results, run};
