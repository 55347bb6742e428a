//! What a unit and its members need from the host, and where they listen.

use std::io;
use std::time::Duration;

use sitegate_backend::drivers::systemd::{Systemd, UnitName, kind};
use sitegate_backend::{Facts, Verb};
use sitegate_fence_client::wire::Name;
use zbus::Variant;

use super::call::Call;
use super::check::on_own_runtime;
use super::error::SystemdError;
use super::groups::processes;
use super::manager::Manager;
use super::members::Snapshot;
use super::properties::{IGNORE_FAILURE, Properties, text};
use crate::facts::{needs, ports};

/// With one of these, a unit's paths are not the host's.
const OWN_VIEW: [&str; 6] =
    ["RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths", "MountImages", "ExecSearchPath"];
/// systemd creates these directories at each start.
const CREATED: [&str; 4] = ["StateDirectory", "CacheDirectory", "LogsDirectory", "ConfigurationDirectory"];

/// The daemon limits the time.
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
    // A job may provide what another service needs.
    let has_job = services.len() > 1
        && services.iter().any(|(_, it)| it.text("Type").is_some_and(|it| it == "oneshot"));
    for (unit, properties) in &services {
        let is_started = unit.id == root || table[&root].pulls.contains(&unit.id) && !unit.may_be_inactive;
        facts.extend(of_service(properties, is_started && !has_job));
    }
    Ok(facts)
}

fn of_service(service: &Properties, is_vital: bool) -> Facts {
    let is_on = |name: &&str| service.is_on(name) == Some(true);
    let user = service.text("User").filter(|_| !is_on(&"DynamicUser"));
    let mut facts = Facts::from_iter(user.and_then(|name| needs::user(&name, is_vital)));
    let required = service.pairs("EnvironmentFiles").filter(|(path, is_optional)| {
        **is_optional == Variant::Bool(false) && !path.contains(['*', '?', '['])
    });
    facts.extend(required.filter_map(|(path, _)| needs::file("environment file", &path, is_vital)));
    if OWN_VIEW.iter().any(is_on) {
        return facts;
    }
    let is_created =
        |path: &String| service.names(&CREATED).iter().any(|name| path.trim_end_matches('/').ends_with(name));
    let directory = service.text("WorkingDirectory").filter(|path| !is_created(path));
    facts.extend(directory.and_then(|path| needs::file("directory", &path, is_vital)));
    let commands =
        ["ExecStartPre", "ExecStart"].into_iter().filter_map(|it| service.command_lines(it)).flatten();
    for (index, (program, ..)) in
        commands.enumerate().filter(|(_, (_, _, flags))| flags.iter().all(|it| it != IGNORE_FAILURE))
    {
        // An earlier command may build or fetch a program, but hardly one of the system's.
        if let Some((name, fact)) =
            needs::program(&program, is_vital && (index == 0 || program.starts_with("/usr/")))
        {
            facts.entry(name).or_insert(fact);
        }
    }
    facts
}
