//! The back end `reboot`: restarts the machine at once, without syncing or stopping anything.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use rustix::fs::{Access, access};
use rustix::thread::{CapabilitySet, capabilities};
use sitegate_fence_client::status::Found;
use sitegate_host::diagnostic::{Diagnostic, Spanned};
use tracing::error;

use crate::{
    Attempt, Backend, BackendError, BoxFuture, CheckContext, Descriptor, Effect, Findings, Keys, LevelSpans,
    Machine, Outcome, RebootMethod, Reported, Settings,
};

/// Writing `b` here resets the whole machine, from any namespace.
pub const SYSRQ_TRIGGER: &str = "/proc/sysrq-trigger";
/// The fixed inode numbers of the initial PID and user namespaces (Linux, include/linux/proc_ns.h).
const INITIAL_NAMESPACES: [(&str, u64); 2] =
    [("/proc/self/ns/pid", 0xEFFF_FFFC), ("/proc/self/ns/user", 0xEFFF_FFFD)];
/// How long a reboot may take to happen before the level counts as failed.
/// It suffices for reboot(2), which first shuts every device down.
pub const DEFAULT_WITHIN: Duration = Duration::from_secs(5);
/// A level may wait for the fence to be on disk for its limit divided by this number. A machine that reboots
/// earlier has no record of that at its next start, and reboots again.
const RECORD_SHARE: u32 = 5;

/// How the machine is restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reboot {
    /// The way to reboot.
    pub method: RebootMethod,
}

impl Settings for Reboot {
    const DESCRIPTOR: Descriptor = Descriptor {
        effect: Effect::Reboots,
        public_keys: "method",
        ..Descriptor::new("reboot", &["method"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let method = keys.get("method")?.map_or(RebootMethod::Auto, Spanned::into_inner);
        Ok((Self { method }, within.unwrap_or(DEFAULT_WITHIN)))
    }

    fn subject(&self) -> String {
        "this machine".to_owned()
    }
}

/// Reboots the machine through the daemon.
#[derive(Debug)]
pub struct RebootBackend;

impl Backend for RebootBackend {
    type Settings = Reboot;

    fn fence(&self, level: &Reboot, attempt: Attempt, machine: &mut dyn Machine) -> Outcome<String> {
        let Attempt { resource, token, environment, within, cancel, .. } = attempt;
        error!(ticket = %resource, token = token.0, reason = %environment.reason, "REBOOTING THE MACHINE: the fence plan has reached its `reboot` level");
        let reboot = machine.reboot(&resource, level.method, within / RECORD_SHARE);
        Box::pin(async move {
            tokio::select! {
                error = reboot => Err(error),
                _ = cancel => Err(BackendError::Cancelled),
            }
        })
    }

    fn test(&self, level: &Reboot, _attempt: Attempt) -> BoxFuture<Found> {
        let method = level.method;
        Box::pin(async move { possible(method) })
    }

    /// One warning for each method in use, however many plans use it.
    fn check(&self, levels: &[(&LevelSpans, &Reboot)], context: CheckContext<'_>) -> Findings {
        let warn = |method| {
            let (level, _) = levels.iter().find(|(_, reboot)| reboot.method == method)?;
            let (cause, hint) = caveat(method)?;
            Some(Diagnostic::at(context.source, level.whole.clone(), cause).hint(hint).warning())
        };
        let methods = [RebootMethod::Auto, RebootMethod::Syscall, RebootMethod::Sysrq];
        Findings { errors: Vec::new(), warnings: methods.into_iter().filter_map(warn).collect() }
    }
}

/// Why `method` may not do what the plan expects on this machine, and the remedy.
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
            return Found::Failed { why: format!("{SYSRQ_TRIGGER} cannot be written: {error}") };
        }
        (RebootMethod::Sysrq, Ok(())) => "/proc/sysrq-trigger can be written",
        _ if !may_reboot() => return Found::Failed { why: "reboot(2) needs CAP_SYS_BOOT".to_owned() },
        (RebootMethod::Auto, Ok(())) if is_host() => {
            "/proc/sysrq-trigger can be written, and reboot(2) is permitted"
        }
        _ => "reboot(2) is permitted",
    };
    let note =
        caveat(method).map_or("only a real reboot shows whether the machine comes back", |(cause, _)| cause);
    Found::Untested { what: format!("{what}; {note}") }
}

/// Whether this process provably runs outside any container: in the initial PID and user namespaces.
pub fn is_host() -> bool {
    INITIAL_NAMESPACES.iter().all(|(link, inode)| fs::metadata(link).is_ok_and(|found| found.ino() == *inode))
}

/// Whether only reboot(2) can reset this machine. In a container, that kills everything at once.
pub fn is_reset_slow() -> bool {
    is_host() && access(SYSRQ_TRIGGER, Access::EXISTS).is_err()
}

/// Whether this process has `CAP_SYS_BOOT`.
pub fn may_reboot() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_BOOT))
}
