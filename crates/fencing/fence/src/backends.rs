//! The back ends that the fence daemon runs.

use risk::Risk;
use sitegate_backend::Registry;
use sitegate_backend::config::Config;

pub mod agent;
pub mod cluster_node;
pub mod compose;
mod crash_loop;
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

/// The risks of the resources in `config`. Blocks for about three seconds at most.
#[must_use]
pub fn risks(config: &Config) -> Vec<Risk> {
    let commands = config.resources.iter().filter_map(|(name, resource)| {
        Some(Risk::of_container(name.to_string(), process::why_unproven(name, resource)?))
    });
    commands.chain(systemd::risks(config)).collect()
}

/// The warnings of `sitegate check` for commands. Those for units come from their back end.
pub fn command_warnings(config: &Config) -> impl Iterator<Item = String> {
    config.resources.iter().filter_map(|(name, resource)| process::why_unproven(name, resource))
}
