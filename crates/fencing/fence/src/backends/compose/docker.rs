//! Runs Docker's commands, within a time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::process::Stdio;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use std::{io, thread};

use rustix::process::{Pid, Signal, kill_process};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::helper;

/// Docker's client. No call lasts beyond `until`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Docker {
    pub(super) until: Instant,
}

impl Docker {
    pub(super) fn within(limit: Duration) -> Self {
        Self { until: Instant::now() + limit }
    }

    /// Fails for a wrapper of Podman or nerdctl. Their lists differ from Docker's, so no fence could be proven.
    pub(super) fn require_original(self) -> io::Result<()> {
        let version = self.run(&["--version"], [""; 0])?;
        if version.starts_with("Docker version") {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "`docker` is not Docker, but `{}`: install Docker, or gate a Quadlet with --unit",
            version.trim()
        )))
    }

    /// The objects of this `kind` that exist, by their `names`.
    pub(super) fn inspect(self, kind: &str, names: &BTreeSet<String>) -> io::Result<BTreeMap<String, Value>> {
        if names.is_empty() {
            return Ok(BTreeMap::new());
        }
        match self.read(&[kind, "inspect", "--format", "{{json .}}", "--"], names) {
            Ok(found) => Ok(names.iter().cloned().zip(found).collect()),
            Err(error)
                if !["no such", "not found"]
                    .iter()
                    .any(|it| error.to_string().to_lowercase().contains(it)) =>
            {
                Err(error)
            }
            Err(_) if names.len() == 1 => Ok(BTreeMap::new()),
            Err(_) => {
                let each = names.iter().map(|name| self.inspect(kind, &[name.clone()].into()));
                Ok(each.collect::<io::Result<Vec<_>>>()?.into_iter().flatten().collect())
            }
        }
    }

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
