//! The simulator and the explorer, through their public interfaces.

mod command_line;
mod costs;
mod slow;
mod trace;
