//! Queries and controls systemd units through `systemctl`.

use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

use sitegate_config::DIRECTORY_DEFAULT;
use sitegate_host::instance;

/// A unit's state in systemd.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "these are independent")]
pub(crate) struct UnitState {
    /// Whether the unit is installed, and not masked.
    pub(crate) is_loaded: bool,
    pub(crate) is_masked: bool,
    /// Whether the unit starts at boot.
    pub(crate) is_enabled: bool,
    /// Whether the unit is running, starting or stopping.
    pub(crate) is_active: bool,
}

impl UnitState {
    /// Queries the state of `unit`.
    ///
    /// # Errors
    /// systemd does not answer.
    pub(crate) fn of(unit: &str) -> io::Result<Self> {
        let shown = systemctl(&["show", "--property=LoadState,UnitFileState,ActiveState", "--", unit])?;
        let has = |property: &str| shown.lines().any(|line| line == property);
        Ok(Self {
            is_loaded: has("LoadState=loaded"),
            is_masked: has("LoadState=masked"),
            is_enabled: has("UnitFileState=enabled"),
            is_active: !has("ActiveState=inactive") && !has("ActiveState=failed"),
        })
    }
}

/// The words in the values of a unit's `properties`, which have commas between them.
pub(crate) fn show(unit: &str, properties: &str) -> io::Result<Vec<String>> {
    let values = systemctl(&["show", "--value", "--property", properties, "--", unit])?;
    Ok(values.split_whitespace().map(str::to_owned).collect())
}

/// The service whose main process is `pid`.
pub(crate) fn unit_of(pid: i32) -> Option<String> {
    let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let unit = groups.split(['/', '\n']).rfind(|name| name.ends_with(".service"))?;
    (show(unit, "MainPID").ok()? == [pid.to_string()]).then(|| unit.to_owned())
}

/// Whether systemd is this host's init (`sd_booted(3)`).
pub(crate) fn is_booted() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Runs `systemctl`, and returns its standard output. Fails with its error output.
pub(crate) fn systemctl(arguments: &[&str]) -> io::Result<String> {
    let output = Command::new("systemctl").args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|error| io::Error::other(format!("cannot run systemctl: {error}")))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("`systemctl {}` failed: {}", arguments.join(" "), why.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The last lines that `unit` has logged; empty if the journal cannot be read.
pub(crate) fn last_log_lines(unit: &str) -> String {
    let mut journalctl = Command::new("journalctl");
    let output = journalctl.args(["--lines=10", "--output=cat", "--no-pager", "--unit", unit]).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default()
}

/// The suffix after a daemon's name in the unit that reads `directory`; `None` if no shipped unit does.
pub(crate) fn suffix(directory: &Path) -> Option<String> {
    let is_default = std::path::absolute(directory).is_ok_and(|path| path == Path::new(DIRECTORY_DEFAULT));
    if is_default { Some(String::new()) } else { instance::name(directory).map(|name| format!("@{name}")) }
}

/// Starts or restarts a unit, even if its failed starts have reached systemd's limit.
pub(crate) fn start_unit(verb: &str, unit: &str) -> io::Result<()> {
    // This fails for a unit that is not loaded, and so has not failed.
    let _ = systemctl(&["reset-failed", "--", unit]);
    systemctl(&[verb, "--", unit]).map(drop)
}
