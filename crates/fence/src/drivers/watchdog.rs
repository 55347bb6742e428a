//! The driver `watchdog`: stops petting the hardware watchdog, which then resets the machine.

use std::time::Duration;

use sitegate_fence_client::status::Found;
use sitegate_watchdog::describe;

use super::configured::Configured;
use super::driver::{Attempt, BoxFuture, Driver, Host, failed};
use super::keys::keys;
use crate::config::check::Check;
use crate::config::machine::WatchdogConfig;
use crate::config::spans::LevelSpans;
use crate::store::with_causes;

/// Which watchdog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watchdog {
    /// `[watchdog]`.
    pub config: WatchdogConfig,
}

keys! {}

impl Configured for Watchdog {
    type Keys = Keys;

    fn configure(
        _keys: Keys,
        within: Option<Duration>,
        level: &mut LevelSpans,
        check: &mut Check<'_>,
    ) -> Option<(Self, Duration)> {
        let Some(config) = check.watchdog.clone() else {
            let hint = "add [watchdog] with device = \"/dev/watchdog\" and timeout = \"10s\"";
            check.problem(level.whole.clone(), "driver \"watchdog\" without a watchdog", hint);
            return None;
        };
        let least = config.within();
        let within = within.unwrap_or(least);
        if within < least {
            let cause = "the level would be over before the watchdog has reset the machine";
            let hint = format!("leave `within` out, or write {} s or more", least.as_secs());
            check.problem(level.whole.clone(), cause, hint);
        }
        Some((Self { config }, within))
    }
}

impl Driver for Watchdog {
    fn restarts_machine(&self) -> bool {
        true
    }

    fn programs_at_once(&self) -> usize {
        0
    }

    fn test(&self, _attempt: Attempt, armed: bool) -> BoxFuture<'_, Found> {
        Box::pin(async move {
            let WatchdogConfig { device, timeout } = &self.config;
            let name = device.display();
            match (describe(device).map(|found| found.running), armed) {
                (Err(error), _) => failed(with_causes(&error)),
                (Ok(Some(true)), true) => {
                    Found::Ready { what: format!("{name} is running: {} s", timeout.as_secs()) }
                }
                (Ok(Some(false)), true) => {
                    failed(format!("{name} is not running although a ticket is armed: see the log"))
                }
                (Ok(None), true) => {
                    Found::Untested { what: format!("{name} does not report whether it is running") }
                }
                (Ok(_), false) => {
                    Found::Untested { what: format!("{name} exists; it runs once a ticket is armed") }
                }
            }
        })
    }

    /// The watchdog is not petted again until there is a receipt.
    fn fence(&self, attempt: Attempt, host: Host<'_>) -> BoxFuture<'static, Result<String, String>> {
        host.watchdog.leave_to_it(attempt.resource);
        let cancel = attempt.cancel;
        Box::pin(async move {
            // The end of the level's time, unless the machine's comes first.
            let _ = cancel.await;
            Err("the watchdog has not reset the machine".to_owned())
        })
    }
}
