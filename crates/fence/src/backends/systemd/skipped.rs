//! Runs the stop commands that systemd has skipped after a crash or a failed start.
//!
//! systemd cannot be asked to run them, so they become the `ExecStart=` of a transient unit with the service's user, environment and
//! directories. `$MAINPID` is not set there.

use std::collections::BTreeSet;

use zbus::Variant;

use super::error::SystemdError;
use super::manager::Manager;
use super::members::Unit;
use super::properties::{CommandLine, IGNORE_FAILURE, Properties};
use super::teardown::Outcome;

/// Settings that decide what a command acts on.
const SURROUNDINGS: [&str; 10] = [
    "Environment",
    "EnvironmentFiles",
    "PassEnvironment",
    "ExecSearchPath",
    "RootDirectory",
    "RootImage",
    "NetworkNamespacePath",
    "PrivateNetwork",
    "AmbientCapabilities",
    "SuccessExitStatus",
];
/// Settings that `PermissionsStartOnly=` takes away from stop commands.
const PERMISSIONS: [&str; 4] = ["User", "Group", "SupplementaryGroups", "DynamicUser"];

/// How far the stop commands of a unit have come.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Running,
    Succeeded,
    /// Which one has failed, and how.
    Failed(String),
}

/// The units whose stop commands this process has started. The result of an earlier process may belong to an earlier run of the unit.
#[derive(Debug, Default)]
pub(super) struct Skipped(BTreeSet<String>);

impl Skipped {
    /// Takes the next step with the stop commands of `unit`, without waiting. After a result, the next call runs them again.
    pub(super) async fn run(&mut self, manager: &Manager<'_>, unit: &Unit) -> Result<Progress, SystemdError> {
        let name = format!("stop-commands-of-{}", unit.id.replace('@', ":"));
        let properties = manager.properties(&name).await?;
        let helper = properties.unit().ok_or_else(|| SystemdError::call(&name, "it is not a unit"))?;
        if !helper.is_loaded() && helper.is_down() {
            let original = manager.properties(&unit.id).await?;
            let settings = settings(unit, &original)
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

/// The settings of the unit that runs the unrecorded stop commands of `unit`.
fn settings(unit: &Unit, original: &Properties) -> Option<Vec<(&'static str, Variant<'static>)>> {
    let lines =
        original.command_lines("ExecStop")?.into_iter().chain(original.command_lines("ExecStopPost")?);
    let due =
        lines.zip(&unit.teardown.commands).filter(|(_, command)| command.outcome == Outcome::Unrecorded);
    let mut settings = vec![
        commands(due.map(|(line, _)| line).collect()),
        ("Description", format!("Stop commands of {}", unit.id).into()),
        ("Type", "oneshot".into()),
        // Otherwise systemd would forget a success at once.
        ("RemainAfterExit", true.into()),
        // It must also run during a shutdown.
        ("DefaultDependencies", false.into()),
        // A new start waits for it.
        ("Before", vec![unit.id.clone()].into()),
        ("TimeoutStartUSec", original.if_set("TimeoutStopUSec")?.try_clone().ok()?),
    ];
    let permissions = PERMISSIONS.iter().filter(|_| original.if_set("PermissionsStartOnly").is_none());
    for name in SURROUNDINGS.iter().chain(permissions) {
        if let Some(value) = original.if_set(name) {
            settings.push((name, value.try_clone().ok()?));
        }
    }
    // systemd shows the prefix `-` as `!`. A directory in `RuntimeDirectory=` is gone by now, and then the command has to fail.
    if let Some(directory) = original.text("WorkingDirectory").filter(|directory| !directory.is_empty()) {
        let optional = directory.strip_prefix('!').map(|rest| format!("-{rest}"));
        settings.push(("WorkingDirectory", optional.unwrap_or(directory).into()));
    }
    Some(settings)
}

/// `ExecStartEx` is new in systemd 243, which is also the first to show other prefixes than `-`.
fn commands(lines: Vec<CommandLine>) -> (&'static str, Variant<'static>) {
    if lines.iter().flat_map(|(_, _, flags)| flags).any(|flag| flag != IGNORE_FAILURE) {
        return ("ExecStartEx", lines.into());
    }
    let plain = lines.into_iter().map(|(program, arguments, flags)| (program, arguments, !flags.is_empty()));
    ("ExecStart", plain.collect::<Vec<_>>().into())
}
