//! The simulator and the explorer, through their public interfaces.

mod costs;
mod slow;
mod trace;
