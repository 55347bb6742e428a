//! Checks systemd's version, and that the configured units exist and run only with their tickets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use std::{io, thread};

use serde::{Deserialize, Serialize};
use sitegate_backend::config::Config;
use sitegate_backend::drivers::systemd::Systemd;
use sitegate_backend::{Usage, Verb};
use tokio::time::{Instant, timeout_at};

use super::call::Call;
use super::inspect::forecast;
use super::{manager, ticket, version};

/// The time limit for all queries of one check.
const WITHIN: Duration = Duration::from_secs(3);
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

/// A unit whose crash could end in a reset of its host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetRisk {
    /// The unit.
    pub unit: String,
    /// How that would happen, and what prevents it.
    pub warning: String,
}

/// The risks of the plans in `config`, as far as systemd answers within three seconds.
#[must_use]
pub fn reset_risks(config: &Config) -> Vec<ResetRisk> {
    let resetting = config.resources.iter().filter(|(_, resource)| resource.plan.certain());
    let levels =
        resetting.flat_map(|(name, resource)| resource.plan.drivers().map(move |level| (name, level)));
    let calls: Vec<Call> = levels
        .filter_map(|(name, level)| Some(Call::new(Verb::Test, name, level.settings()?, WITHIN)))
        .collect();
    let asking = async {
        let until = Instant::now() + WITHIN;
        let mut fragile = BTreeMap::new();
        for call in &calls {
            let Ok(forecast) = forecast(call, Path::new(ticket::DIRECTORY), until).await else { break };
            fragile.extend(forecast.fragile);
        }
        fragile.into_iter().map(|(unit, warning)| ResetRisk { unit, warning }).collect()
    };
    on_own_runtime(asking).unwrap_or_default()
}

/// Runs `work` on a thread of its own, since the caller's may belong to a runtime.
fn on_own_runtime<T: Send>(work: impl Future<Output = T> + Send) -> io::Result<T> {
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
