//! The registry of sitegate's back ends, and the keys that each has in `fenced.toml`.
//!
//! `sitegated` links this module to validate the file, so it must stay free of large libraries. A back end
//! that needs none is one module here and one line in [`registry`]. Any other keeps only its settings here,
//! and `sitegate_fence::backends` adds the rest.

use crate::Registry;

pub mod agent;
pub mod announce;
pub mod cluster_node;
pub mod command;
pub mod compose;
pub mod dns;
pub mod kubernetes;
pub mod nodes;
pub mod pacemaker;
pub mod postgres;
pub mod process;
pub mod reboot;
pub mod replica;
pub mod systemd;
pub mod watchdog;

/// Every back end that `fenced.toml` may name.
#[must_use]
pub fn registry() -> Registry {
    Registry::default()
        .with(command::CommandBackend)
        .with_settings::<agent::Agent>()
        .with_settings::<systemd::Systemd>()
        .with_settings::<pacemaker::Pacemaker>()
        .with_settings::<dns::Dns>()
        .with(announce::AnnounceBackend)
        .with(postgres::PostgresBackend)
        .with(replica::ReplicaBackend)
        .with_settings::<nodes::Nodes>()
        .with_settings::<kubernetes::Kubernetes>()
        .with_settings::<process::Process>()
        .with_settings::<cluster_node::ClusterNode>()
        .with_settings::<compose::Compose>()
        .with(reboot::RebootBackend)
        .with_settings::<watchdog::Watchdog>()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_key_of_a_hook_selects_one_back_end() {
        let mut seen = BTreeSet::from(["within"]);
        for syntax in registry().entries().filter_map(|backend| backend.descriptor().hook) {
            assert!(seen.insert(syntax.key), "`{}` is taken", syntax.key);
        }
    }

    #[test]
    fn no_back_end_claims_a_key_that_every_level_has() {
        for backend in registry().entries().map(crate::Entry::descriptor) {
            assert!(!backend.level_keys.iter().any(|key| matches!(*key, "driver" | "within")), "{backend:?}");
        }
    }
}
