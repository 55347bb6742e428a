//! This machine: its resets, its watchdog, and its part in a site of several nodes.

pub(super) mod clusters;
pub(super) mod machine;
pub(super) mod node_role;
pub(super) mod resets;
pub(super) mod roll;
pub(super) mod site_name;
pub(super) mod watchdog_review;
