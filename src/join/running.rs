//! Gives new files to daemons that are running.

use std::path::Path;
use std::process::{Command, Stdio};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::FENCED_FILE;
use sitegate_fence::backends::registry;
use sitegate_fence::watchdog::device::describe;
use sitegate_host::diagnostic::Source;

use super::error::{REPEAT, failed};
use crate::api::place::{CONFIG_VARIABLE, SOCKET_VARIABLE};
use crate::terminal::exit::Exit;
use crate::terminal::failure::Failure;
use crate::workload;

/// In a process of its own, because `reload` finds the daemons through the environment and prints its own result.
pub(super) fn reload(directory: &Path) -> Result<(), Failure> {
    let mut reload = Command::new(std::env::current_exe().map_err(failed)?);
    reload.arg("reload").env(CONFIG_VARIABLE, directory).env_remove(SOCKET_VARIABLE);
    let output = reload.stdin(Stdio::null()).output().map_err(failed)?;
    if output.status.success() {
        return Ok(());
    }
    let messages = [output.stdout, output.stderr].concat();
    let text = format!(
        "the files are installed, but `sitegate reload` fails:\n{}",
        String::from_utf8_lossy(&messages)
    );
    Err(Failure::rendered(Exit::Failed, format!("error: {text}")))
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
pub(super) fn refuse_unless_ready(fenced: &FenceConfig, is_new: bool) -> Result<(), Failure> {
    let mut obstacles = workload::obstacles(fenced, is_new);
    let watchdog = fenced.watchdog.as_ref().and_then(|watchdog| describe(&watchdog.device).err());
    obstacles.extend(watchdog.map(|error| error.to_string()));
    if obstacles.is_empty() {
        return Ok(());
    }
    let text = format!("this host is not ready; nothing was changed\n  {}", obstacles.join("\n  "));
    Err(Failure::new(Exit::Refused, text).hint(REPEAT))
}
