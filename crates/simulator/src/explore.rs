//! An exhaustive explorer: all states that a small world can get into, with the real member and the real deadman in it
//! (docs/dev/testing.md, "Exhaustive exploration").
//!
//! Time goes by in ticks, in which whole numbers of clock units pass, on each clock as many as its rate says. A [`World`] says
//! who there is, what may go wrong how often, and for how many ticks it is looked at. Within these bounds *everything* that can
//! happen is gone through: [`World::explore`] ends when nothing is left, or at the first violation, with what led to it.

mod case;
#[cfg(test)]
mod crosscheck;
pub mod deadman;
mod judge;
mod machine;
mod planted;
mod react;
mod root;
mod rules;
mod scene;
mod search;
mod shared;
mod site;
mod space;
mod tell;
mod verdict;
mod world;
mod worlds;

pub use case::{Case, Size};
pub use planted::planted;
pub use search::{Outcome, STATES_MAX, Violation};
pub use world::{Begin, Budget, Change, Fault, Planted, World};
pub use worlds::worlds;
