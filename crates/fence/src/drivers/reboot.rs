//! The driver `reboot`: restarts the machine at once, without syncing or stopping anything.

use std::time::Duration;

use rustix::fs::{Access, access};
use sitegate_fence_client::status::Found;
use sitegate_host::diagnostic::{Diagnostic, Source, Spanned};
use tracing::error;

use super::configured::Configured;
use super::driver::{Attempt, BoxFuture, Driver, Host, failed};
use super::keys::keys;
use crate::config::check::Check;
use crate::config::findings::Findings;
use crate::config::spans::LevelSpans;
use crate::reboot::{RebootMethod, SYSRQ_TRIGGER, is_host, may_reboot};

/// How long a reboot may take to happen before the level counts as failed.
const DEFAULT_WITHIN: Duration = Duration::from_secs(5);
/// Which part of a level's limit may be spent waiting for the disk to know of the fence. A machine that restarts before that does
/// not find, at its next start, that it has restarted for it, and does so again.
const RECORD_SHARE: u32 = 5;

/// How the machine is restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reboot {
    /// By which call.
    pub method: RebootMethod,
}

keys! {
    "method" => method: RebootMethod,
}

impl Configured for Reboot {
    type Keys = Keys;

    fn configure(
        keys: Keys,
        within: Option<Duration>,
        _level: &mut LevelSpans,
        _check: &mut Check<'_>,
    ) -> Option<(Self, Duration)> {
        let method = keys.method.map_or(RebootMethod::Auto, Spanned::into_inner);
        Some((Self { method }, within.unwrap_or(DEFAULT_WITHIN)))
    }

    /// One warning for each method in use, however many plans use it.
    fn findings(levels: &[(&LevelSpans, &Self)], source: &Source) -> Findings {
        let warn = |method| {
            let (level, _) = levels.iter().find(|(_, reboot)| reboot.method == method)?;
            let (cause, hint) = caveat(method)?;
            Some(Diagnostic::at(source, level.whole.clone(), cause).hint(hint).warning())
        };
        let methods = [RebootMethod::Auto, RebootMethod::Syscall, RebootMethod::Sysrq];
        Findings { errors: Vec::new(), warnings: methods.into_iter().filter_map(warn).collect() }
    }
}

impl Driver for Reboot {
    fn restarts_machine(&self) -> bool {
        true
    }

    fn programs_at_once(&self) -> usize {
        0
    }

    fn test(&self, _attempt: Attempt, _armed: bool) -> BoxFuture<'_, Found> {
        Box::pin(async { possible(self.method) })
    }

    fn fence(&self, attempt: Attempt, host: Host<'_>) -> BoxFuture<'static, Result<String, String>> {
        let Attempt { resource, token, environment, within, cancel, .. } = attempt;
        error!(ticket = %resource, token = token.0, reason = %environment.reason, "RESTARTING THE MACHINE, as the fence plan says");
        let recorded = host.records.recorded(&resource, within / RECORD_SHARE);
        let (restarter, method) = (host.restarter.clone(), self.method);
        Box::pin(async move {
            let restart = async {
                recorded.await;
                restarter.restart(method).await
            };
            tokio::select! {
                why = restart => Err(why),
                _ = cancel => Err("was given up".to_owned()),
            }
        })
    }
}

/// Why `method` may not do on this machine what the plan expects, and what to do about it.
fn caveat(method: RebootMethod) -> Option<(&'static str, &'static str)> {
    let has_sysrq = access(SYSRQ_TRIGGER, Access::EXISTS).is_ok();
    match (method, is_host(), has_sysrq) {
        (RebootMethod::Sysrq, _, false) => {
            Some(("this kernel has no /proc/sysrq-trigger, so the level would fail", "remove `method`"))
        }
        (RebootMethod::Sysrq, false, true) => {
            Some(("in a container, sysrq resets the whole host", "remove `method` to end only the container"))
        }
        (_, false, _) => Some((
            "in a container, `reboot` ends only the container",
            "make sure that the resource runs in this container, and that each start of the container gets a new boot id",
        )),
        (RebootMethod::Syscall, true, true) => Some((
            "reboot(2) stops most watchdogs and can then hang on a failed device",
            "remove `method` to try sysrq first",
        )),
        (_, true, false) => Some((
            "this kernel has no /proc/sysrq-trigger, and reboot(2) can hang on a failed device",
            "use a kernel with CONFIG_MAGIC_SYSRQ, or the driver \"watchdog\"",
        )),
        (RebootMethod::Auto | RebootMethod::Sysrq, true, true) => None,
    }
}

fn possible(method: RebootMethod) -> Found {
    let what = match (method, access(SYSRQ_TRIGGER, Access::WRITE_OK)) {
        (RebootMethod::Sysrq, Err(error)) => {
            return failed(format!("{SYSRQ_TRIGGER} cannot be written: {error}"));
        }
        (RebootMethod::Sysrq, Ok(())) => "/proc/sysrq-trigger can be written",
        _ if !may_reboot() => return failed("reboot(2) needs CAP_SYS_BOOT"),
        (RebootMethod::Auto, Ok(())) if is_host() => {
            "/proc/sysrq-trigger can be written, and reboot(2) is permitted"
        }
        _ => "reboot(2) is permitted",
    };
    let note = caveat(method).map_or("no test shows whether the machine comes back", |(cause, _)| cause);
    Found::Untested { what: format!("{what}; {note}") }
}
