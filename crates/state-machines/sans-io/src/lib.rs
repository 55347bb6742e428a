//! The daemons' event loops, as state machines without I/O, clocks or threads.
//!
//! A *pump* takes events and returns actions. Its caller carries the actions out and reports their results.
//! In the daemons that caller is built on tokio; the simulator and the explorer take its place and inject
//! faults. The pumps themselves decide the bounds and the order of all queues.

#![no_std]

extern crate alloc;

pub mod active;
pub mod deputy;
pub mod fence;
pub mod member;
pub mod monitor;
pub mod node;
pub mod roll;
pub mod site;

pub use fence::FencePump;
pub use member::MemberPump;
pub use site::SitePump;
