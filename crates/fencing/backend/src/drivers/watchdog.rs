//! The keys of the back end `watchdog`, which `sitegate_fence::backends::watchdog` implements.

use std::time::Duration;

use crate::{Descriptor, Effect, Keys, Reported, Settings, WatchdogConfig};

/// The watchdog of a level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watchdog {
    /// `[watchdog]`.
    pub config: WatchdogConfig,
}

impl Settings for Watchdog {
    const DESCRIPTOR: Descriptor =
        Descriptor { effect: Effect::TripsWatchdog, ..Descriptor::new("watchdog", &[]) };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let Some(config) = keys.watchdog().cloned() else {
            let hint = "add [watchdog] with device = \"/dev/watchdog\" and timeout = \"10s\"";
            return Err(keys.refuse("driver \"watchdog\" needs a [watchdog] table", hint));
        };
        let least = config.within();
        let within = within.unwrap_or(least);
        if within < least {
            let hint = format!("omit `within`, or set it to at least {} s", least.as_secs());
            keys.refuse("the level would time out before the watchdog resets the machine", hint);
        }
        Ok((Self { config }, within))
    }

    fn subject(&self) -> String {
        self.config.device.display().to_string()
    }
}
