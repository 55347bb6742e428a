//! Runs the stop commands that systemd has skipped after a crash or a failed start.
//!
//! systemd cannot be asked to run them, so they become the `ExecStart=` of a transient unit with the
//! service's [`surroundings`]. If those cannot be reproduced, nothing runs.

use std::collections::BTreeSet;

use zbus::Variant;

use super::error::SystemdError;
use super::manager::Manager;
use super::members::Unit;
use super::properties::{CommandLine, IGNORE_FAILURE, Properties};
use super::surroundings::{self, Setting};
use super::teardown::Outcome;

/// The flag for the prefix `+`, which does for one command what `PermissionsStartOnly=` does for all stop
/// commands.
const PRIVILEGED: &str = "privileged";
/// The flags for `!` and `!!`, which cannot be combined with it.
const LESS_PRIVILEGED: [&str; 2] = ["no-setuid", "ambient"];

/// How far the stop commands of a unit have come.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Running,
    Succeeded,
    /// The command that has failed and how, or why none can run.
    Failed(String),
}

/// The units whose stop commands this process has started. The result of an earlier process may belong to an
/// earlier run of the unit.
#[derive(Debug, Default)]
pub(super) struct Skipped(BTreeSet<String>);

impl Skipped {
    /// Takes the next step with the stop commands of `unit`, without waiting. After a result, the next call
    /// runs them again.
    pub(super) async fn run(&mut self, manager: &Manager<'_>, unit: &Unit) -> Result<Progress, SystemdError> {
        let name = format!("stop-commands-of-{}", unit.id.replace('@', ":"));
        let properties = manager.properties(&name).await?;
        let helper = properties.unit().ok_or_else(|| SystemdError::call(&name, "it is not a unit"))?;
        if !helper.is_loaded() && helper.is_down() {
            let original = manager.properties(&unit.id).await?;
            let keys = match reproducible(&original) {
                Ok(keys) => keys,
                Err(why) => return Ok(Progress::Failed(format!("systemd skipped its ExecStop=, and {why}"))),
            };
            let is_privileged = manager.stops_with_privileges(&unit.id).await?;
            let settings = settings(unit, &original, &keys, is_privileged)
                .ok_or_else(|| SystemdError::call(&unit.id, "cannot read its stop commands"))?;
            manager.start_transient(&name, &settings).await?;
            self.0.insert(name);
            return Ok(Progress::Running);
        }
        if helper.job != 0 || !matches!(helper.active.as_str(), "active" | "failed") {
            return Ok(Progress::Running);
        }
        if helper.active == "active" { manager.stop(&name).await } else { manager.reset(&name).await }?;
        Ok(match properties.start_failure().or(helper.teardown.failure) {
            _ if !self.0.remove(&name) => Progress::Running,
            Some(how) => Progress::Failed(how),
            None => Progress::Succeeded,
        })
    }
}

/// Why the stop commands of a service cannot run in another unit.
#[derive(Debug, thiserror::Error)]
pub(super) enum Irreproducible {
    #[error("sitegate cannot run that command without reading {0}: {1}")]
    Unreadable(String, std::io::Error),
    #[error("sitegate does not run that command, because it cannot reproduce {0}=")]
    Settings(String),
}

/// The keys that the files of a service set.
pub(super) fn reproducible(service: &Properties) -> Result<BTreeSet<String>, Irreproducible> {
    let mut keys = BTreeSet::new();
    for path in service.files() {
        let file = std::fs::read(&path).map_err(|error| Irreproducible::Unreadable(path.clone(), error))?;
        keys.extend(surroundings::keys(&String::from_utf8_lossy(&file)));
    }
    if !surroundings::obstacles(service, &keys).is_empty()
        && let Some(known) = surroundings::keys_of_systemd()
    {
        keys.retain(|key| known.contains(key));
    }
    let obstacles = Vec::from_iter(surroundings::obstacles(service, &keys));
    if obstacles.is_empty() {
        return Ok(keys);
    }
    Err(Irreproducible::Settings(obstacles.join("=, ")))
}

/// The settings of the unit that runs the unrecorded stop commands of `unit`.
fn settings(
    unit: &Unit,
    original: &Properties,
    keys: &BTreeSet<String>,
    is_privileged: bool,
) -> Option<Vec<Setting>> {
    let lines =
        original.command_lines("ExecStop")?.into_iter().chain(original.command_lines("ExecStopPost")?);
    let due =
        lines.zip(&unit.teardown.commands).filter(|(_, command)| command.outcome == Outcome::Unrecorded);
    let mut due: Vec<CommandLine> = due.map(|(line, _)| line).collect();
    for (_, _, flags) in due.iter_mut().filter(|_| is_privileged) {
        flags.retain(|flag| flag != PRIVILEGED && !LESS_PRIVILEGED.contains(&flag.as_str()));
        flags.push(PRIVILEGED.to_owned());
    }
    let own = [
        commands(due),
        ("Description", format!("Stop commands of {}", unit.id).into()),
        ("Type", "oneshot".into()),
        // Without this setting, systemd would forget a success at once.
        ("RemainAfterExit", true.into()),
        // The transient unit must also run during a shutdown.
        ("DefaultDependencies", false.into()),
        // A new start of the service waits for the transient unit.
        ("Before", vec![unit.id.clone()].into()),
        ("TimeoutStartUSec", original.get("TimeoutStopUSec")?.try_clone().ok()?),
    ];
    let own = own.into_iter().map(|(name, value)| (name.to_owned(), value));
    Some(own.chain(surroundings::settings(original, keys)?).collect())
}

/// The property that sets these commands. `ExecStartEx` is new in systemd 243, which is also the first to
/// show other prefixes than `-`.
fn commands(lines: Vec<CommandLine>) -> (&'static str, Variant<'static>) {
    if lines.iter().flat_map(|(_, _, flags)| flags).any(|flag| flag != IGNORE_FAILURE) {
        return ("ExecStartEx", lines.into());
    }
    let plain = lines.into_iter().map(|(program, arguments, flags)| (program, arguments, !flags.is_empty()));
    ("ExecStart", plain.collect::<Vec<_>>().into())
}
