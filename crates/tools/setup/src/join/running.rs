//! Gives new files to daemons that are running.

use std::path::Path;
use std::process::{Command, Stdio};

use serde::Deserialize;
use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::reboot::is_reset_slow;
use sitegate_config::{FENCED_FILE, Local};
use sitegate_fence::backends::registry;
use sitegate_fence::watchdog::device::describe;
use sitegate_host::diagnostic::Source;
use sitegate_host::errln;
use sitegate_host::reload::Change;

use super::error::{REPEAT, failed, refused};
use crate::environment::{CONFIG_VARIABLE, SOCKET_VARIABLE};
use crate::fence_needs::has_quick_reset;
use crate::systemctl::suffix;
use crate::workload::{self, CURL};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The part of the output of `reload --json` that matters here.
#[derive(Default, Deserialize)]
struct ReloadResult {
    daemons: Vec<DaemonResult>,
}

#[derive(Deserialize)]
struct DaemonResult {
    daemon: String,
    result: String,
    pending: Vec<Change>,
}

/// Reloads the daemons, and returns whether any has changed. Unless `needs_plans`, only the member has to
/// accept its files.
///
/// This runs a separate process, because `reload` finds the daemons through the environment and prints its
/// own result.
pub(crate) fn reload(directory: &Path, needs_plans: bool) -> Result<bool, Failure> {
    let mut reload = Command::new(std::env::current_exe().map_err(failed)?);
    reload.args(["reload", "--json"]).env(CONFIG_VARIABLE, directory).env_remove(SOCKET_VARIABLE);
    if !needs_plans {
        reload.arg("--timeout=1s");
    }
    let output = reload.stdin(Stdio::null()).output().map_err(failed)?;
    let ReloadResult { daemons } = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let is_changed = daemons.iter().any(|it| it.result == "reloaded");
    if output.status.success() {
        return Ok(is_changed);
    }
    let pending = daemons.iter().flat_map(|it| &it.pending).map(|change| format!("pending: {change}\n"));
    let messages = pending.collect::<String>() + &String::from_utf8_lossy(&output.stderr);
    let is_member = |name: &str| ["sitegated", "sitegate-arbitrator"].contains(&name);
    let is_in_force = |result: &str| ["reloaded", "unchanged"].contains(&result);
    if !needs_plans && daemons.iter().any(|it| is_member(&it.daemon) && is_in_force(&it.result)) {
        errln!(
            "warning: the certificates are in force, but the fence plans are not:\n{}",
            messages.trim_end()
        );
        return Ok(is_changed);
    }
    Err(Failure::new(
        Exit::Failed,
        format!("the files are installed, but not in force:\n{}", messages.trim_end()),
    ))
}

/// `fenced` with only the resources that the file in `directory` lacks.
pub(super) fn only_added(fenced: &FenceConfig, directory: &Path) -> FenceConfig {
    let present = Source::read(&directory.join(FENCED_FILE))
        .and_then(|file| sitegate_backend::config::parse(&file, &registry()));
    let mut added = fenced.clone();
    added
        .resources
        .retain(|name, _| present.as_ref().is_ok_and(|present| !present.resources.contains_key(name)));
    added
}

/// Refuses to give the fence daemon a resource that it would stop while it runs, or could not fence.
pub(super) fn refuse_unless_ready(
    directory: &Path,
    fenced: &FenceConfig,
    is_new: bool,
) -> Result<(), Failure> {
    let mut obstacles = workload::obstacles(fenced, is_new);
    let can_prepare = ["systemd", "postgres", "replica"].iter().any(|driver| fenced.uses(driver));
    if can_prepare && !obstacles.is_empty() {
        obstacles.push("with --ssh, add --prepare to have sitegate make such changes; --adopt also starts the service again".to_owned());
    }
    let watchdog = fenced.watchdog.as_ref().and_then(|watchdog| describe(&watchdog.device).err());
    obstacles.extend(watchdog.map(|error| error.to_string()));
    if suffix(directory).is_some() && is_new && has_quick_reset(fenced) && is_reset_slow() {
        let text = "this kernel has no sysrq, so a reset needs 5 s: run the command that has written the plan with --ssh, or with --expire";
        obstacles.push(text.to_owned());
    }
    if obstacles.is_empty() {
        return Ok(());
    }
    let text = format!("this host is not ready; nothing was changed\n  {}", obstacles.join("\n  "));
    Err(Failure::new(Exit::Refused, text).hint(REPEAT))
}

/// Refuses a check that `--http-check` has written, if this host could not run it.
pub(super) fn refuse_without_curl(local: &Local) -> Result<(), Failure> {
    let mut checks = local.tickets.values().flat_map(|ticket| &ticket.checks);
    if checks.any(|check| check.hook.command[0] == CURL) && !Path::new(CURL).exists() {
        return Err(refused(format!("an HTTP check needs {CURL}"), "install the package curl"));
    }
    Ok(())
}
