//! Runs the hooks, levels and kills that the deadman orders.

pub(super) mod completion;
pub(super) mod joined;
pub(super) mod launcher;
pub(super) mod runs;
