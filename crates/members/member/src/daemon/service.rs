//! Notifications to systemd: ready, alive, reloading, and a status line. Without systemd, none are sent.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use sitegate_host::service::ServiceManager;

/// The connection to the service manager. Clones share it.
#[derive(Clone, Debug)]
pub struct Service {
    manager: Arc<ServiceManager>,
    status: Arc<Mutex<String>>,
}

impl Service {
    /// Connects as the environment variables direct.
    #[must_use]
    pub fn from_environment() -> Self {
        Self { manager: Arc::new(ServiceManager::from_environment()), status: Arc::default() }
    }

    /// The interval of watchdog notifications: `otherwise`, or less if the service manager requires it.
    #[must_use]
    pub fn look_every(&self, otherwise: Duration) -> Duration {
        // Three notifications for each timeout, so that two late ones do no harm.
        self.manager.watchdog().map_or(otherwise, |patience| otherwise.min(patience / 3))
    }

    /// Notifies the watchdog. Only the event loop may call this.
    pub fn alive(&self) {
        if self.manager.watchdog().is_some() {
            self.manager.alive();
        }
    }

    /// Reports that the daemon is ready, after its start or a reload.
    pub fn ready(&self) {
        self.manager.ready();
    }

    /// Reports that a reload has begun; [`Service::ready`] ends it.
    pub fn reloading(&self) {
        self.manager.reloading();
    }

    /// Reports that the daemon is about to end.
    pub fn stopping(&self) {
        self.manager.stopping();
    }

    /// Sends the status line, if it has changed.
    pub fn status(&self, line: &str) {
        let mut last_status = self.status.lock().unwrap_or_else(PoisonError::into_inner);
        if *last_status != line {
            self.manager.status(line);
            line.clone_into(&mut last_status);
        }
    }
}
