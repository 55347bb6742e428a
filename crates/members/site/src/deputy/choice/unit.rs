//! The systemd unit of `sitegated`.

use std::path::Path;
use std::time::Duration;

use sitegate_host::instance;
use tokio::process::Command;
use tokio::time::timeout;

/// More than a start or a stop of the daemon takes.
const WITHIN: Duration = Duration::from_secs(20);
/// During a shutdown, the unit's ordinary jobs wait for `sitegate site leave`, which waits for the role to move.
const AT_ONCE: &str = "--job-mode=ignore-dependencies";

pub(super) struct Unit(String);

impl Unit {
    /// The unit for the configuration in `directory`.
    pub(super) fn of(directory: &Path) -> Self {
        Self(format!("sitegated{}.service", instance::unit_suffix(directory)))
    }

    /// Whether the daemon runs, or is about to be restarted.
    pub(super) async fn is_running(&self) -> Result<bool, String> {
        let state = self.systemctl(&["show", "--value", "--property=ActiveState"]).await?;
        Ok(!matches!(state.trim(), "inactive" | "failed"))
    }

    /// Returns when the daemon listens.
    pub(super) async fn start(&self) -> Result<(), String> {
        self.systemctl(&["start", AT_ONCE]).await.map(drop)
    }

    pub(super) async fn stop(&self) -> Result<(), String> {
        self.systemctl(&["stop", AT_ONCE]).await.map(drop)
    }

    async fn systemctl(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new("systemctl");
        let why =
            match timeout(WITHIN, command.args(arguments).arg(&self.0).kill_on_drop(true).output()).await {
                Ok(Ok(output)) if output.status.success() => {
                    return Ok(String::from_utf8_lossy(&output.stdout).into());
                }
                Ok(Ok(output)) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
                Ok(Err(error)) => error.to_string(),
                Err(_elapsed) => format!("no answer within {WITHIN:?}"),
            };
        Err(format!("`systemctl {} {}` failed: {why}", arguments[0], self.0))
    }
}
