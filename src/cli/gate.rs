//! The timers and configuration tables that `create` and `ticket add` derive from a ticket's workload.

mod args;
mod options;
pub(super) mod tables;
mod timers;

pub(super) use args::{TimingArgs, Workloads};
pub(super) use options::{BalancerArgs, PerTicket};
pub(super) use timers::{ACQUIRE_AFTER_MAX, Timers, fitted, invalid};
