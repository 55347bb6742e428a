//! A process that ends with its test.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use sitegate_host::sweep::{Sweeper, Target};

use crate::terms::SOON;
use crate::wait::wait_for;

/// A child process that is killed when dropped.
#[derive(Debug)]
pub struct Process(pub Child);

impl Process {
    /// Starts a daemon, whose log is appended to a file.
    pub fn logging(command: &mut Command, log: &Path) -> Self {
        Self::logging_to(command, File::options().create(true).append(true).open(log).unwrap())
    }

    /// Starts a daemon, whose standard error is `log`.
    pub fn logging_to(command: &mut Command, log: impl Into<Stdio>) -> Self {
        Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap())
    }

    /// Waits until the process has exited by itself.
    pub fn wait(mut self) -> ExitStatus {
        wait_for("the end of a program", || self.0.try_wait().unwrap())
    }

    /// Kills the process with SIGKILL, and waits for its end.
    pub fn kill(self) {
        drop(self);
    }

    /// Sends SIGHUP, which reloads a daemon.
    pub fn hang_up(&self) {
        self.signal(Signal::HUP);
    }

    /// Sends a signal to the process.
    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    /// Sends SIGTERM, and waits for the end.
    pub fn stop(self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Kills whatever the fence daemon with this `runtime_dir` has started. Services outlive their daemon.
pub(crate) fn kill_services(runtime_dir: &Path) {
    let mark =
        std::fs::read_to_string(runtime_dir.join("containment-id")).unwrap_or_default().trim().to_owned();
    if mark.is_empty() {
        return;
    }
    let target = Target { mark, cgroups: Vec::new(), processes: BTreeSet::new() };
    // A thread of its own, since this may run within a runtime.
    let sweep = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async { Sweeper::start().unwrap().kill(target, SOON).await })
    });
    let swept = sweep.join().unwrap();
    assert!(std::thread::panicking() || swept.is_ok(), "{swept:?}");
}

/// Waits until a line of `log` has all of `parts`, and returns it.
pub fn wait_for_line(log: &Path, parts: &[&str]) -> String {
    wait_for(&format!("{parts:?} in {}", log.display()), || {
        let text = std::fs::read_to_string(log).ok()?;
        text.lines().find(|line| parts.iter().all(|part| line.contains(part))).map(str::to_owned)
    })
}
