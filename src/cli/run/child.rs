//! Supervises the running command: forwards signals, sends SIGTERM ahead of a deadline that is not extended,
//! and reports its exit.

use std::future::poll_fn;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{self, ExitCode, ExitStatus};
use std::task::Poll;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use sitegate_client::{Deadline, Token, Watch, now};
use sitegate_fence_client::status::ResourceState;
use sitegate_fence_client::wire::Activity;
use sitegate_host::errln;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, sleep_until};

use super::args::RunArgs;
use super::joined::RunJoinedArgs;
use sitegate_terminal::failure::Failure;

/// This program, also when its file has been replaced by an upgrade.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// The command, in a session and process group of its own.
#[derive(Debug)]
pub(super) struct Child {
    child: tokio::process::Child,
    group: Pid,
}

/// Why the command ended.
#[derive(Debug)]
pub(super) enum Ended {
    /// This process received a signal, and passed it on.
    BySignal(ExitCode),
    /// The command was stopped because its deadline was near.
    InTime,
    /// The command exited by itself, or the fence daemon killed it.
    ByItself(ExitCode),
}

impl Child {
    pub(super) fn start(args: &RunArgs, socket: &Path) -> Result<Self, Failure> {
        let failed = |error| Failure::machine("start the command", &error);
        let own = i32::try_from(process::id()).map_err(|error| failed(io::Error::other(error)))?;
        let joined = RunJoinedArgs {
            ticket: args.ticket.clone(),
            fenced_socket: socket.to_path_buf(),
            parent: own,
            command: args.command.clone(),
        };
        let mut command = process::Command::new(OWN_PROGRAM);
        command.arg0("sitegate").args(joined.to_arguments());
        let child = tokio::process::Command::from(command).spawn().map_err(failed)?;
        let group = child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let group = group.ok_or_else(|| failed(io::Error::other("it has no process id")))?;
        Ok(Self { child, group })
    }

    /// Waits for the command to end. Forwards the signals that this process receives. Sends SIGTERM `within`
    /// before the deadline, or after half of the time that the last extension left. Sends SIGKILL at the
    /// deadline, in case the fence daemon is gone.
    pub(super) async fn see_through(
        &mut self,
        watch: &mut Watch,
        token: Token,
        within: Duration,
        signals: &mut Signals,
    ) -> Result<Ended, Failure> {
        let mut due = Due::of(watch, token, within);
        let mut told = false;
        let mut asked = false;
        loop {
            let next = if asked { due.kill } else { due.ask };
            tokio::select! {
                status = self.child.wait() => {
                    let status = status.map_err(|error| Failure::machine("wait for the command", &error))?;
                    let code = code(status);
                    return Ok(match (told, asked) {
                        (true, _) => Ended::BySignal(code),
                        (false, true) => Ended::InTime,
                        (false, false) => Ended::ByItself(code),
                    });
                }
                signal = signals.next() => {
                    told = true;
                    self.signal(signal);
                }
                () = watch.changed() => due = due.after_change(watch, token, within),
                () = sleep_until(next) => {
                    if asked {
                        self.signal(Signal::KILL);
                        // One SIGKILL is enough: a second would not help.
                        due.kill += FAR;
                    } else {
                        errln!("the lease is not being renewed; stopping the command");
                        asked = true;
                        self.signal(Signal::TERM);
                    }
                }
            }
        }
    }

    fn signal(&self, signal: Signal) {
        // The child is not reaped yet, so the group ID is still its own, and an empty group is no error. A
        // child that has only just started has no group yet, and a stopped one would not see the signal.
        for signal in [signal, Signal::CONT] {
            let _ = kill_process_group(self.group, signal).or_else(|_| kill_process(self.group, signal));
        }
    }
}

/// Far enough ahead to mean never, for a command that is being killed.
const FAR: Duration = Duration::from_secs(3600);

/// When to send SIGTERM and SIGKILL, unless the deadline is extended.
#[derive(Clone, Copy, Debug)]
struct Due {
    deadline: Option<Deadline>,
    ask: Instant,
    kill: Instant,
}

impl Due {
    fn of(watch: &Watch, token: Token, within: Duration) -> Self {
        let tenure = watch.tenure().filter(|tenure| tenure.token == token);
        let left = tenure.map_or(Duration::ZERO, |tenure| tenure.remaining(now()));
        let kill = Instant::now() + left;
        Self { deadline: tenure.map(|tenure| tenure.deadline), ask: kill - within.min(left / 2), kill }
    }

    /// Recomputes the times only when the deadline changes, so that "half" refers to the time left at the
    /// extension.
    fn after_change(self, watch: &Watch, token: Token, within: Duration) -> Self {
        let new = Self::of(watch, token, within);
        if new.deadline == self.deadline { self } else { new }
    }
}

/// Whether work under `token` may continue.
pub(super) fn goes_on(state: &ResourceState, token: Token) -> bool {
    let ends = |activity: &Activity| matches!(activity, Activity::Stopping | Activity::Stopped);
    match state {
        ResourceState::Armed { token: armed, activity, deadline, .. } => {
            *armed == token && !ends(activity) && !deadline.has_passed(now())
        }
        ResourceState::Unarmed | ResourceState::Arming { .. } | ResourceState::Fencing { .. } => false,
    }
}

/// The exit code for `status`, as a shell would report it.
fn code(status: ExitStatus) -> ExitCode {
    match (status.code(), status.signal()) {
        (Some(code), _) => ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX)),
        (None, signal) => code_of_signal(signal.unwrap_or_default()),
    }
}

pub(super) fn code_of_signal(signal: i32) -> ExitCode {
    ExitCode::from(u8::try_from(128 + signal).unwrap_or(u8::MAX))
}

/// The signals that are forwarded to the command. If `nohup` has ignored SIGHUP, it stays ignored, also for
/// the command.
#[derive(Debug)]
pub(super) struct Signals(Vec<(unix::Signal, Signal)>);

impl Signals {
    pub(super) fn new() -> io::Result<Self> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let mask = status
            .lines()
            .find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
        let is_ignored = mask.unwrap_or(0) >> (Signal::HUP.as_raw() - 1) & 1 == 1;
        let handled = [Signal::TERM, Signal::INT].into_iter().chain((!is_ignored).then_some(Signal::HUP));
        let handle = |signal: Signal| Ok((unix::signal(SignalKind::from_raw(signal.as_raw()))?, signal));
        handled.map(handle).collect::<io::Result<_>>().map(Self)
    }

    /// The next signal. Safe to cancel.
    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let got = self
                .0
                .iter_mut()
                .find_map(|(stream, signal)| stream.poll_recv(context).is_ready().then_some(*signal));
            got.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}
