//! The timers and configuration tables that `create` and `ticket add` derive from a ticket's workload.

mod args;
mod options;
pub mod tables;
mod timers;

pub use args::{TimingArgs, Workloads};
pub use options::{BalancerArgs, PerTicket, parse_max_lag, parse_url};
pub(crate) use timers::{
    ACQUIRE_AFTER_MAX, HEARTBEAT_QUICK, RESET_WITHIN, Timers, fitted, fitted_for, invalid, kill_within,
};
