//! A watchdog device that this daemon has open.

use std::sync::Arc;
use std::time::Duration;

use sitegate_backend::WatchdogConfig;
use tracing::error;

use crate::watchdog::device::{Watchdog, WatchdogError, describe};

/// The shortest timeout that any device has.
const SECOND: Duration = Duration::from_secs(1);

/// An open device. Dropping it closes the device, which pets it once more or stops it.
#[derive(Debug)]
pub(super) struct Held {
    device: Watchdog,
    pub(super) config: WatchdogConfig,
    /// Why nothing may be armed with this device. It stays open anyway: it may protect armed resources, or be
    /// unstoppable.
    pub(super) flaw: Option<Arc<WatchdogError>>,
    /// The timeout that was last requested.
    asked: Duration,
    /// The timeout in force, or a lower bound of it.
    pub(super) timeout: Duration,
    /// Whether the last write was one after which the device outlives a crash of the daemon.
    pub(super) guarding: bool,
}

impl Held {
    pub(super) fn open(config: &WatchdogConfig) -> Result<Self, WatchdogError> {
        let device = Watchdog::open(&config.device)?;
        let timeout = device.set_timeout(config.timeout);
        let (timeout, refused) =
            timeout.map_or_else(|error| (SECOND, Some(error)), |timeout| (timeout, None));
        let flaw = device.verify().err().or(refused).map(Arc::new);
        Ok(Self { device, config: config.clone(), flaw, asked: config.timeout, timeout, guarding: false })
    }

    /// Sets the timeout to at most `limit`, as far as the device allows, and never above the configured one.
    pub(super) fn limit(&mut self, limit: Duration) {
        let asked = Duration::from_secs(limit.as_secs()).max(SECOND).min(self.config.timeout);
        if asked != self.asked {
            self.asked = asked;
            self.timeout = self.device.set_timeout(asked).unwrap_or(self.timeout.min(asked));
        }
    }

    pub(super) fn pet(&mut self) {
        self.guarding = true;
        if let Err(error) = self.device.pet() {
            error!("cannot pet the watchdog: {error}");
        }
    }

    /// Stops the device if it is known to stop. Otherwise pets it, so that any close stops it if it can, and
    /// returns it.
    pub(super) fn stop(mut self) -> Option<Self> {
        self.limit(Duration::MAX);
        self.guarding = false;
        if let Err(error) = self.device.allow_stop() {
            error!("cannot stop the watchdog: {error}");
            return Some(self);
        }
        let stops = describe(&self.config.device).is_ok_and(|found| found.stoppable == Some(true));
        (!stops).then_some(self)
    }
}
