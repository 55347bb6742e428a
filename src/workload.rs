//! The kinds of workload that `sitegate create` can put under a ticket.
//!
//! To add a kind, write a module with a [`Kind`] and list it in [`KINDS`]. The flag, its help, the question on a terminal, the timers
//! and the checks of `join` all follow from that.

use sitegate_fence_config::Config as FenceConfig;
use sitegate_host::diagnostic::Period;

mod command;
mod kind;
mod pacemaker;
mod unit;

pub(crate) use kind::{Gate, Kind, quoted};

/// Every kind, in the order of the help.
pub(crate) const KINDS: [&Kind; 3] = [&unit::KIND, &pacemaker::KIND, &command::KIND];

/// What a ticket gates.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) kind: &'static Kind,
    /// The value of the kind's flag, as its `parse` returned it.
    pub(crate) subject: String,
}

impl Workload {
    /// The workload under `ticket`. `fence_within` replaces the kind's usual limit.
    pub(crate) fn gate<'a>(&'a self, ticket: &'a str, fence_within: Option<Period>) -> Gate<'a> {
        Gate { ticket, subject: &self.subject, fence_within: fence_within.unwrap_or(self.kind.fence_within) }
    }
}

/// Why this host is not ready to run the resources of `fenced`; see [`Kind::obstacles`].
pub(crate) fn obstacles(fenced: &FenceConfig, is_new: bool) -> Vec<String> {
    KINDS.iter().flat_map(|kind| (kind.obstacles)(fenced, is_new)).collect()
}
