//! Running a hook: its environment, and what its exit code means.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use sitegate_config::Hook;
use sitegate_host::clock::{boot_ns, duration_ns, uptime_seconds};
use sitegate_host::program::{Outcome, Program, Runner, programs};
use sitegate_host::spawn::base_environment;
use sitegate_protocol::{TicketName, Token};
use tokio::task::spawn_blocking;

/// A hook to run for a ticket.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) ticket: TicketName,
    /// None before there is one.
    pub(super) token: Option<Token>,
    pub(super) site: String,
    /// `before-acquire` or `check`.
    pub(super) reason: &'static str,
    pub(super) hook: Hook,
}

impl Run {
    /// Runs it to its end or its limit; what it leaves behind is killed, as far as [`Runner::run`] says. Of a directory each program in
    /// turn, until one fails.
    pub(super) async fn run(&self, runner: &Runner) -> Outcome {
        let path = self.hook.command.first().map(PathBuf::from).unwrap_or_default();
        let began = Instant::now();
        let looked = spawn_blocking({
            let path = path.clone();
            move || programs(&path)
        });
        let mut programs = looked.await.unwrap_or_default().into_iter();
        // Nothing in a directory: then that is run, which fails and says so.
        let mut outcome = runner.run(&self.program(programs.next().unwrap_or(path), self.hook.within)).await;
        for program in programs {
            if !outcome.succeeded() {
                break;
            }
            let left = self.hook.within.saturating_sub(began.elapsed());
            outcome = runner.run(&self.program(program, left)).await;
        }
        outcome
    }

    fn program(&self, path: PathBuf, within: Duration) -> Program {
        let mut env = base_environment();
        let mut set = |name: &str, value: String| env.insert(name.to_owned(), value);
        set("SITEGATE_TICKET", self.ticket.to_string());
        // For programs that were written for booth.
        set("BOOTH_TICKET", self.ticket.to_string());
        set("SITEGATE_TOKEN", self.token.map(|token| token.to_string()).unwrap_or_default());
        set("SITEGATE_SITE", self.site.clone());
        set("SITEGATE_REASON", self.reason.to_owned());
        set("SITEGATE_DEADLINE", deadline(within));
        Program {
            ticket: self.ticket.to_string(),
            path,
            arguments: self.hook.command.iter().skip(1).map(OsString::from).collect(),
            env,
            user: self.hook.user.clone(),
            within,
        }
    }
}

/// When a hook is killed that may take `within` from now on, by the boot clock.
fn deadline(within: Duration) -> String {
    uptime_seconds(boot_ns().saturating_add(duration_ns(within)))
}

/// What a hook that failed left to say, in one line.
pub(super) fn complaint(outcome: &Outcome) -> String {
    let tail = outcome.tail.lines().rev().map(str::trim).find(|line| !line.is_empty());
    match tail {
        Some(line) => format!("{}: {line}", outcome.ended),
        None => outcome.ended.to_string(),
    }
}
