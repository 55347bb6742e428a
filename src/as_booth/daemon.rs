//! `boothd`: the program that Pacemaker's agents, init scripts and `pcs` start in place of booth's daemon. It
//! keeps that process name, holds booth's lock file, and supervises this host's member
//! (docs/from-booth.md, "boothd").

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::args::DaemonArgs;
use super::instance::Instance;
use super::length::{PATH_MAX, check_length};
use super::{code, log};
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

mod follow;
mod keep;
pub(super) mod lock;
mod member;
mod own;
mod set_up;
mod settings;
mod units;

use lock::{Held, Lock};
use own::Own;

/// How long the daemon may take to hold its lock and have a member that answers.
const START_WITHIN: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Runs the daemon, in the foreground or the background.
pub(super) async fn run(args: &DaemonArgs, arguments: &[OsString]) -> Result<u8, Failure> {
    args.lock.as_deref().map_or(Ok(()), |lock| check_length(lock, "lock file", PATH_MAX))?;
    let own = Own::find(args.conf.as_deref())?;
    let lock = Lock::of(args.lock.as_deref(), &own.conf.name);
    if args.foreground {
        let held = lock.take(&own)?;
        keep::run(&own, held).await?;
        return Ok(code::OK);
    }
    if lock.holder().is_some() {
        log::info("boothd is already running");
        return Ok(code::OK);
    }
    begin(&own, &lock, arguments)?;
    Ok(code::OK)
}

/// Starts the daemon in the background, and waits until it accepts commands.
fn begin(own: &Own, lock: &Lock, arguments: &[OsString]) -> Result<(), Failure> {
    let called = arguments.first().map(PathBuf::from).unwrap_or_default();
    // Tools look for a process named `boothd`.
    let program = if called.parent() == Some(Path::new("")) { "boothd".into() } else { called };
    let mut command = Command::new(program);
    command.args(arguments.get(1..).unwrap_or_default()).arg("-S").process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log());
    let mut daemon = command.spawn().map_err(|error| Failure::machine("start boothd", &error))?;
    let began = Instant::now();
    let pid = daemon.id();
    let is_set_up = member::is_set_up(own);
    let is_ready = |held: Held| held.pid == pid && (held.line.contains(lock::STARTED) || !is_set_up);
    while !lock.held().is_some_and(is_ready) {
        if let Ok(Some(status)) = daemon.try_wait() {
            return Err(Failure::new(Exit::Failed, format!("boothd exited during startup: {status}"))
                .hint("run boothd with -S to keep it in the foreground and see the error"));
        }
        if began.elapsed() > START_WITHIN {
            if lock.holder() == Some(pid) {
                log::info(
                    "boothd is running, but its sitegate daemon is not responding yet; see the system log",
                );
                break;
            }
            return Err(Failure::new(Exit::Failed, "boothd did not start in time")
                .hint("run boothd with -S to see the error"));
        }
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

/// A pipe to syslog through `logger`, which exits when the pipe closes. It must not inherit our standard
/// output, or a caller that reads that output would wait for it.
fn log() -> Stdio {
    let mut logger = Command::new("logger");
    logger.args(["--tag", "boothd"]).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    logger.spawn().ok().and_then(|mut logger| logger.stdin.take()).map_or_else(Stdio::null, Stdio::from)
}

/// The running daemon's lock for these values of `-c` and `-l`, if any.
pub(super) fn running(conf: Option<&str>, lock: Option<&str>) -> Option<Held> {
    Lock::of(lock, &Instance::lock_name(conf).ok()?).held()
}
