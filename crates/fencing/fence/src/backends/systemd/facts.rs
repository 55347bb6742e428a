//! The facts of a unit and its members: what they need from the host, and where they listen.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use sitegate_backend::drivers::systemd::{Systemd, UnitName, kind};
use sitegate_backend::{Fact, Facts, Verb};
use sitegate_fence_client::wire::Name;

use super::call::Call;
use super::check::on_own_runtime;
use super::error::SystemdError;
use super::groups::processes;
use super::manager::Manager;
use super::members::Snapshot;
use super::needs::Start;
use super::properties::text;
use crate::facts::ports;

/// The daemon enforces the time limit.
pub(crate) fn of(resource: &Name, unit: &str) -> io::Result<Facts> {
    let settings =
        Systemd { unit: UnitName::new(unit).map_err(io::Error::other)?, kill_is_enough: Vec::new() };
    on_own_runtime(collect(&Call::new(Verb::Test, resource, &settings, Duration::MAX)))?
        .map_err(io::Error::other)
}

async fn collect(call: &Call) -> Result<Facts, SystemdError> {
    let manager = Manager::connect(call).await?;
    let Snapshot { root, found, table } = manager.snapshot(&[]).await?;
    let (mut pids, mut sockets, mut services) = (Vec::new(), Vec::new(), Vec::new());
    for unit in found.all.iter().map(|name| &table[name]) {
        if !unit.cgroup.is_empty() {
            pids.extend(processes(&unit.cgroup).iter().map(|it| it.process.pid));
        }
        match kind(&unit.id) {
            "service" => services.push((unit, manager.properties(&unit.id).await?)),
            "socket" => {
                let properties = manager.properties(&unit.id).await?;
                let streams = properties.pairs("Listen").filter(|(kind, _)| kind == "Stream");
                sockets.extend(
                    streams.filter_map(|(_, address)| text(address)?.parse::<std::net::SocketAddr>().ok()),
                );
            }
            _ => {}
        }
    }
    let mut facts = Facts::from([ports::listening(&root, &pids, sockets)]);
    let mut pulled = BTreeMap::new();
    for name in found.all.iter().flat_map(|name| &table[name].pulls) {
        if !pulled.contains_key(name) && !matches!(kind(name), "slice" | "device") {
            pulled.insert(name, manager.properties(name).await?);
        }
    }
    let jobs = Vec::from_iter(pulled.values().filter(|it| it.text("Type").is_some_and(|it| it == "oneshot")));
    for (unit, properties) in &services {
        let is_started = unit.id == root || table[&root].pulls.contains(&unit.id) && !unit.may_be_inactive;
        let jobs = jobs.iter().copied().filter(|job| job.text("Id").is_none_or(|id| id != unit.id)).collect();
        facts.extend(Start { service: properties, jobs }.needs(is_started));
        for name in properties.names(&["Requires", "BindsTo"]) {
            let Some(state) = pulled.get(&name).and_then(|it| it.text("LoadState")) else { continue };
            let lack = (state != "loaded")
                .then(|| format!("the unit {name} is missing or masked ({state}); install it"));
            facts.insert(format!("unit {name}"), Fact::Used { lack, mount: String::new() });
        }
    }
    Ok(facts)
}
