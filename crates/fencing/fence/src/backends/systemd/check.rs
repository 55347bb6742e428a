//! Checks systemd's version, and that the configured units exist and run only with their tickets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use sitegate_backend::config::Config;
use sitegate_backend::drivers::systemd::{Systemd, UnitName, kind};
use sitegate_backend::{Usage, Verb};
use sitegate_fence_client::wire::Name;
use tokio::time::{Instant, timeout, timeout_at};

use super::call::Call;
use super::defects::own_mounts;
use super::error::SystemdError;
use super::inspect::forecast;
use super::manager::Manager;
use super::members::Snapshot;
use super::{manager, ticket, version};
use crate::backends::risk::Risk;

/// The time limit for all queries of one check.
const WITHIN: Duration = Duration::from_secs(3);
/// The time limit for the risks of one level. A busy host must not hide them.
const RISKS_WITHIN: Duration = Duration::from_secs(30);
/// Exists if systemd is this host's init (`sd_booted(3)`).
const BOOTED: &str = "/run/systemd/system";

/// Queries systemd about all units of a configuration, and blocks for about three seconds at most. Does
/// nothing if there are no units and systemd is not running.
pub(super) fn warnings(usages: &[Usage<'_, Systemd>]) -> Vec<String> {
    let calls = calls(usages);
    if calls.is_empty() && !Path::new(BOOTED).exists() {
        return Vec::new();
    }
    on_own_runtime(ask(&calls))
        .unwrap_or_else(|error| vec![format!("systemd units were not checked: {error}")])
}

/// The risks of the units in `config`. That systemd does not answer is a risk too.
pub(crate) fn risks(config: &Config) -> Vec<Risk> {
    let asking = async {
        let mut risks = Vec::new();
        for (name, resource) in &config.resources {
            let levels =
                Vec::from_iter(resource.plan.drivers().filter_map(|level| level.settings::<Systemd>()));
            for level in levels {
                let call = Call::new(Verb::Test, name, level, WITHIN);
                let until = Instant::now() + RISKS_WITHIN;
                let forecast = match forecast(&call, Path::new(ticket::DIRECTORY), until).await {
                    Ok(forecast) => forecast,
                    Err(error @ SystemdError::Silent) => {
                        let warning = format!("{} could not be examined: {error}", level.unit);
                        risks.push(Risk { unit: level.unit.to_string(), warning, is_container: false });
                        return risks;
                    }
                    Err(_) => continue,
                };
                risks.extend(
                    forecast.unproven().map(|(unit, warning)| Risk::of_container(unit.to_owned(), warning)),
                );
                let fragile = forecast.fragile.into_iter().filter(|_| resource.plan.certain());
                risks.extend(fragile.map(|(unit, warning)| Risk { unit, warning, is_container: false }));
            }
        }
        risks
    };
    on_own_runtime(asking).unwrap_or_default()
}

/// The members of each of `roots`, without the root itself. A root is missing if systemd has not answered in time.
pub(crate) fn members<'r>(roots: &[(&'r Name, &'r UnitName)]) -> BTreeMap<&'r UnitName, Vec<Member>> {
    if roots.is_empty() || !Path::new(BOOTED).exists() {
        return BTreeMap::new();
    }
    let asking = async {
        let mut all = BTreeMap::new();
        for &(resource, unit) in roots {
            let settings = Systemd { unit: unit.clone(), kill_is_enough: Vec::new() };
            let call = Call::new(Verb::Test, resource, &settings, WITHIN);
            let snapshot = async { Manager::connect(&call).await?.snapshot(&[]).await };
            let Ok(Ok(Snapshot { found, table, .. })) = timeout(WITHIN, snapshot).await else { break };
            let shared = BTreeMap::from_iter(found.started_otherwise(&table));
            let member = |name: String| Member { is_shared: shared.contains_key(&name), name };
            all.insert(unit, found.all.into_iter().skip(1).map(member).collect());
        }
        all
    };
    on_own_runtime(asking).unwrap_or_default()
}

/// The first member of `unit` that needs more than a kill to stop, if the units in `kill_is_enough` do not count.
///
/// # Errors
/// systemd does not answer, or lacks the unit.
pub fn slow_stop(resource: &Name, settings: &Systemd) -> io::Result<Option<String>> {
    let call = Call::new(Verb::Test, resource, settings, WITHIN);
    let snapshot =
        async { timeout(RISKS_WITHIN, async { Manager::connect(&call).await?.snapshot(&[]).await }).await };
    let snapshot = on_own_runtime(snapshot)??.map_err(|error| io::Error::other(error.to_string()))?;
    let members = Vec::from_iter(snapshot.found.all.iter().map(|name| &snapshot.table[name]));
    // A target's members may not have been linked to it yet.
    if !members.iter().all(|unit| unit.is_loaded()) || members.iter().all(|unit| kind(&unit.id) == "target") {
        return Err(io::ErrorKind::NotFound.into());
    }
    let mut all = members.into_iter().chain(own_mounts(&snapshot));
    Ok(all.find(|unit| !unit.needs_only_kill()).map(|unit| unit.id.clone()))
}

/// A unit that belongs to a ticket.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) name: String,
    /// Whether a unit outside the ticket starts it too.
    pub(crate) is_shared: bool,
}

/// Runs `work` on a thread of its own, since the caller's may belong to a runtime.
pub(super) fn on_own_runtime<T: Send>(work: impl Future<Output = T> + Send) -> io::Result<T> {
    let run = || Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work));
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("systemd".to_owned()).spawn_scoped(scope, run)?;
        thread.join().unwrap_or_else(|_| Err(io::Error::other("the check panicked: this is a bug")))
    })
}

/// One call for each unit of each resource, with the `kill-is-enough` of the unit's first level, and whether
/// the resource has a `systemd` level.
fn calls(usages: &[Usage<'_, Systemd>]) -> Vec<(Call, bool)> {
    let (levels, hooks): (Vec<_>, Vec<_>) = usages.iter().partition(|usage| usage.level_within.is_some());
    let mut calls = BTreeMap::new();
    let fenced: BTreeSet<_> = levels.iter().map(|usage: &&Usage<'_, Systemd>| usage.resource).collect();
    for Usage { resource, settings, .. } in levels.into_iter().chain(hooks) {
        calls.entry((resource, &settings.unit)).or_insert_with(|| {
            (Call::new(Verb::Test, resource, settings, WITHIN), fenced.contains(resource))
        });
    }
    calls.into_values().collect()
}

async fn ask(calls: &[(Call, bool)]) -> Vec<String> {
    let until = Instant::now() + WITHIN;
    // If systemd cannot be reached, the first unit reports that.
    let version = timeout_at(until, manager::version()).await.ok().flatten();
    let mut warnings = Vec::from_iter(version.and_then(|version| match version {
        Ok(version) => version::warning_of(&version),
        Err(why) => Some(format!("cannot read systemd's version: {why}")),
    }));
    for (call, has_level) in calls {
        let forecast = match forecast(call, Path::new(ticket::DIRECTORY), until).await {
            Ok(forecast) => forecast,
            Err(why) => {
                warnings.push(format!("systemd units were not checked: {why}"));
                return warnings;
            }
        };
        let found = if *has_level {
            let errors =
                forecast.errors.into_iter().map(|why| format!("a `systemd` level would fail: {why}"));
            errors.chain(forecast.warnings).collect()
        } else {
            forecast.of_starts()
        };
        warnings.extend(found.into_iter().map(|what| format!("resource {}: {what}", call.resource)));
    }
    warnings
}
