//! The simulator and the explorer.

mod command_line;
mod costs;
mod drive;
mod forecast;
mod regressions;
mod slow;
mod trace;
