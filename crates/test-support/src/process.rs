//! A process that ends with its test.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};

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

/// Waits until a line of `log` has all of `parts`, and returns it.
pub fn wait_for_line(log: &Path, parts: &[&str]) -> String {
    wait_for(&format!("{parts:?} in {}", log.display()), || {
        let text = std::fs::read_to_string(log).ok()?;
        text.lines().find(|line| parts.iter().all(|part| line.contains(part))).map(str::to_owned)
    })
}
