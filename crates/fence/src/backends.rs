//! The back ends that the fence daemon runs.

use sitegate_backend::Registry;

pub mod agent;
pub mod cluster_node;
pub mod compose;
pub mod dns;
pub mod engine;
pub mod nodes;
pub mod process;
pub mod risk;
mod secret_file;
pub mod systemd;
mod watchdog;

/// [`sitegate_backend::drivers::registry`], plus the back ends for which that has only the settings. Each
/// call creates new back ends, so a daemon calls it once.
#[must_use]
pub fn registry() -> Registry {
    sitegate_backend::drivers::registry()
        .with(agent::AgentBackend)
        .with(dns::DnsBackend)
        .with(systemd::SystemdBackend)
        .with(sitegate_pacemaker::PacemakerBackend::default())
        .with(nodes::NodesBackend::default())
        .with(sitegate_pods::KubernetesBackend)
        .with(process::ProcessBackend::default())
        .with(cluster_node::ClusterNodeBackend)
        .with(compose::ComposeBackend)
        .with(watchdog::WatchdogBackend)
}
