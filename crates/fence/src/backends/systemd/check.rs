//! Whether systemd's version is supported, and whether the units that a configuration names are there, and run only with their tickets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::thread;
use std::time::Duration;

use sitegate_backend::drivers::systemd::Systemd;
use sitegate_backend::{Usage, Verb};
use tokio::time::{Instant, timeout_at};

use super::call::Call;
use super::inspect::forecast;
use super::{manager, ticket, version};

/// How long systemd may take to answer all of it.
const WITHIN: Duration = Duration::from_secs(3);
/// Exists if systemd is this host's init (`sd_booted(3)`).
const BOOTED: &str = "/run/systemd/system";

/// Asks systemd about all units of a configuration; blocks, for at most some three seconds. Without units and without a
/// running systemd, nobody is asked.
pub(super) fn warnings(usages: &[Usage<'_, Systemd>]) -> Vec<String> {
    let calls = calls(usages);
    if calls.is_empty() && !Path::new(BOOTED).exists() {
        return Vec::new();
    }
    // A thread of its own, since the caller's may be one of a runtime.
    let asked = thread::scope(|scope| {
        let asking = thread::Builder::new().name("systemd".to_owned()).spawn_scoped(scope, || ask(&calls));
        asking.map(|thread| {
            thread
                .join()
                .unwrap_or_else(|_| vec!["the check of systemd units panicked: this is a bug".to_owned()])
        })
    });
    asked.unwrap_or_else(|error| {
        vec![format!("systemd units were not checked: cannot start a thread: {error}")]
    })
}

/// One call for each unit of each resource, with the `kill-is-enough` of the unit's first level, and whether the resource has
/// a `systemd` level.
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

fn ask(calls: &[(Call, bool)]) -> Vec<String> {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return vec![format!("systemd units were not checked: {error}")],
    };
    runtime.block_on(async {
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
    })
}
