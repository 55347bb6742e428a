//! The ways to reset this machine.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sitegate_fence_client::wire::Name;

use crate::error::BackendError;
use crate::program::BoxFuture;

/// The daemon's services for a level that resets this machine.
pub trait Machine {
    /// Reboots as soon as the fence of `resource` is in the journal, or after `record_within`. The future
    /// ends only if that fails.
    fn reboot(
        &self,
        resource: &Name,
        method: RebootMethod,
        record_within: Duration,
    ) -> BoxFuture<BackendError>;

    /// Stops petting the watchdog until `resource` has a receipt.
    fn trip_watchdog(&mut self, resource: Name);
}

/// How the machine is restarted.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum RebootMethod {
    /// `Sysrq`, and `Syscall` if that fails. In a container, only `Syscall`. Needs `CAP_SYS_BOOT`.
    Auto,
    /// `reboot(2)`, which stops most watchdogs and then waits for every device driver to shut down. In a PID
    /// namespace it ends only that namespace. Needs `CAP_SYS_BOOT`.
    Syscall,
    /// `b` to `/proc/sysrq-trigger`, which waits for nothing. It resets the host even from inside a
    /// container.
    Sysrq,
}

/// `[watchdog]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchdogConfig {
    /// The device.
    pub device: PathBuf,
    /// The time from the last pet until the watchdog resets the machine, in whole seconds.
    pub timeout: Duration,
}

/// How much longer than its timeout a reset by the watchdog may take, because of the device's granularity and
/// a late last pet.
const WATCHDOG_MARGIN: Duration = Duration::from_secs(1);

impl WatchdogConfig {
    /// The longest time from the last pet that was due until the reset.
    #[must_use]
    pub fn within(&self) -> Duration {
        self.timeout + WATCHDOG_MARGIN
    }
}
