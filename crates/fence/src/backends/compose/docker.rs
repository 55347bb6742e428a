//! Runs Docker's commands, within a time limit.

use std::ffi::OsStr;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::Instant;
use std::{io, thread};

use rustix::process::{Pid, Signal, kill_process};
use serde::de::DeserializeOwned;

use crate::helper;

/// Docker's client. No call lasts beyond `until`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Docker {
    pub(super) until: Instant,
}

impl Docker {
    /// The output of `docker VERB MORE…`, which has to succeed.
    pub(super) fn run(
        self,
        verb: &[&str],
        more: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> io::Result<String> {
        let mut command = helper::command("docker");
        command.args(verb).args(more).current_dir("/");
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let child = child.map_err(|error| io::Error::other(format!("cannot run docker: {error}")))?;
        let pid = Pid::from_child(&child);
        let (sender, ended) = mpsc::channel();
        thread::Builder::new().spawn(move || sender.send(child.wait_with_output()))?;
        let Ok(output) = ended.recv_timeout(self.until.saturating_duration_since(Instant::now())) else {
            let _ = kill_process(pid, Signal::KILL);
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("`docker {}` has not ended in time", verb[0]),
            ));
        };
        let output = output?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        let messages = String::from_utf8_lossy(&output.stderr);
        let is_cause = |line: &&str| !line.trim().is_empty() && !line.contains("--help");
        let cause = messages
            .lines()
            .rfind(is_cause)
            .map_or_else(|| output.status.to_string(), |line| line.trim().to_owned());
        Err(io::Error::other(format!("docker {}: {cause}", verb[0])))
    }

    /// Like [`run`](Self::run), for a command that prints JSON values.
    pub(super) fn read<T: DeserializeOwned>(
        self,
        verb: &[&str],
        more: impl IntoIterator<Item = impl AsRef<OsStr>>,
    ) -> io::Result<Vec<T>> {
        let output = self.run(verb, more)?;
        let values = serde_json::Deserializer::from_str(&output).into_iter().collect::<Result<_, _>>();
        values.map_err(|error| {
            io::Error::other(format!("the output of `docker {}` is not understood: {error}", verb[0]))
        })
    }
}
