//! Sitegate's systemd units, for the main configuration and for named instances.

use std::path::Path;

use sitegate_config::DIRECTORY_DEFAULT;
use sitegate_host::instance;
use tokio::process::Command;

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// The unit that runs `program` with the files in `directory`, if systemd runs here and there is one.
pub(super) fn unit(program: &str, directory: &Path) -> Option<String> {
    if !Path::new("/run/systemd/system").is_dir() {
        return None;
    }
    if directory == Path::new(DIRECTORY_DEFAULT) {
        return Some(program.to_owned());
    }
    instance::name(directory).map(|name| format!("{program}@{name}.service"))
}

/// Runs `systemctl what unit`, and waits for it.
///
/// # Errors
/// The first line of systemctl's error.
pub(super) async fn systemctl(what: &str, unit: &str) -> Result<(), Failure> {
    let output = Command::new("systemctl").args([what, unit]).output().await;
    let output = output.map_err(|error| Failure::machine("run systemctl", &error))?;
    if output.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&output.stderr);
    let why = why.lines().next().unwrap_or("no error message");
    Err(Failure::new(Exit::Failed, format!("systemctl {what} {unit} failed: {why}")))
}
