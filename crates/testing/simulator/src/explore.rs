//! An exhaustive explorer of all states of a small world, with the real member and the real deadman
//! (docs/dev/testing.md, "Exhaustive exploration").
//!
//! Time passes in ticks, in which each clock advances by a whole number of units, given by its rate. A
//! [`World`] defines the members, how often each fault may happen, and the number of ticks. Within these
//! bounds *everything* that can happen is explored. [`World::explore`] ends when no state is left, or at the
//! first violation, with the trace that led to it.

mod case;
pub mod deadman;
mod judge;
mod machine;
#[doc(hidden)]
pub mod planted;
mod react;
#[doc(hidden)]
pub mod root;
#[doc(hidden)]
pub mod rules;
#[doc(hidden)]
pub mod scene;
#[doc(hidden)]
pub mod search;
mod shared;
mod site;
mod space;
mod tell;
mod verdict;
#[doc(hidden)]
pub mod world;
#[doc(hidden)]
pub mod worlds;

pub use case::{Case, Size};
pub use planted::planted;
pub use search::{Outcome, STATES_MAX, Violation};
pub use world::{Begin, Budget, Change, Fault, Planted, World};
pub use worlds::worlds;
