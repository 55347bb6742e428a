//! Leases: how a site acquires, renews and gives up its tickets (docs/dev/protocol.md, "Deadlines").

pub(crate) mod absences;
pub(crate) mod alone;
pub(super) mod awaited;
pub(super) mod cohort;
pub(super) mod countdown;
pub(super) mod deadlines;
pub(crate) mod drill;
pub(super) mod fence_link;
mod flapping;
mod group;
pub(super) mod heartbeats;
mod poll;
pub(super) mod readiness;
pub(super) mod related;
pub(super) mod renewer;
pub(super) mod rest;
pub(super) mod silence;
pub(super) mod site;
pub(super) mod takers;
pub(super) mod tenure;
pub(super) mod ticket;
mod watch;
mod way_back;
