//! What holds together what is started, and what resets the machine.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_host::diagnostic::Diagnostic;
use sitegate_watchdog::{WatchdogError, describe, holder};

use super::findings::Findings;
use crate::store::with_causes;

/// How what `start` starts is held together, so that all of it can be killed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContainmentChoice {
    /// Control groups where they are writable, else process trees.
    Auto,
    /// Control groups, below this one or below the daemon's own; without them the daemon does not start.
    Cgroup(Option<PathBuf>),
    /// Process trees.
    Tree,
}

/// `[watchdog]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchdogConfig {
    /// The device.
    pub device: PathBuf,
    /// How long after it was last petted it resets the machine; whole seconds.
    pub timeout: Duration,
}

/// What a reset by the watchdog may take beyond its time-out: the device's own coarseness, and the last pet's way.
const WATCHDOG_MARGIN: Duration = Duration::from_secs(1);

impl WatchdogConfig {
    /// The longest from the last pet that was due to the machine's end.
    #[must_use]
    pub fn within(&self) -> Duration {
        self.timeout + WATCHDOG_MARGIN
    }

    /// What is wrong with the device, as far as that shows without starting it.
    pub(crate) fn findings(&self, file: &Path) -> Findings {
        let finding = |cause: String| Diagnostic::of_file(file, format!("[watchdog]: {cause}"));
        let found = match describe(&self.device) {
            Ok(found) => found,
            Err(error) => {
                return Findings { errors: vec![finding(with_causes(&error))], warnings: Vec::new() };
            }
        };
        let (name, mut findings) = (self.device.display(), Findings::default());
        if let Some(least) = found.timeout_min.filter(|least| *least > self.timeout) {
            findings
                .errors
                .push(finding(format!("{name} needs a `timeout` of at least {} s", least.as_secs())));
        }
        if let Some(holder) = holder(&self.device).filter(|holder| !holder.starts_with("sitegate-")) {
            let busy = WatchdogError::Busy { path: self.device.clone(), holder };
            findings.warnings.push(finding(busy.to_string()).warning());
        }
        let caveat = match found.stoppable {
            _ if found.is_fifo => Some("is a FIFO, which resets nothing"),
            Some(true) => None,
            Some(false) => Some(
                "has nowayout: once a ticket has been armed, stopping sitegate-fenced resets the machine",
            ),
            None => Some(
                "does not report whether it has nowayout: if it has, stopping sitegate-fenced can reset the machine",
            ),
        };
        findings.warnings.extend(caveat.map(|caveat| finding(format!("{name} {caveat}")).warning()));
        findings
    }
}
