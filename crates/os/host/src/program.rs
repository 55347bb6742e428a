//! Running a hook: a program with a time limit that leaves nothing behind.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::net::unix::pipe;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::output::Collector;
use crate::spawn::{Running, SpawnError};
use crate::sweep::{MARK_VARIABLE, NotSwept, Sweeper, Target};
use crate::user::User;

/// A program to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// The ticket that the program runs for, for the log.
    pub ticket: String,
    /// The program's absolute path.
    pub path: PathBuf,
    /// The program's arguments.
    pub arguments: Vec<OsString>,
    /// The whole environment; [`base_environment`](crate::spawn::base_environment) is a good start.
    pub env: BTreeMap<String, String>,
    /// The name or id of the user that it runs as; `None` for the daemon's own.
    pub user: Option<String>,
    /// The program's time limit, including its output.
    pub within: Duration,
}

/// The programs that `path` stands for, in order: itself, or the files of a directory whose names do not
/// begin with a dot. Files that cannot be run are included, so that no check is skipped silently. Blocks as
/// long as the file system does.
#[must_use]
pub fn programs(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(path) else { return vec![path.to_path_buf()] };
    let is_hidden =
        |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    let paths = entries.flatten().map(|entry| entry.path());
    let mut programs: Vec<PathBuf> = paths.filter(|path| !is_hidden(path) && path.is_file()).collect();
    programs.sort();
    programs
}

/// How a run ended.
#[derive(Debug)]
pub struct Outcome {
    /// How the program ended.
    pub ended: Ended,
    /// The end of its output, at most [`TAIL_BYTES_MAX`](crate::output::TAIL_BYTES_MAX) bytes.
    pub tail: String,
    /// How long the program took, including the kill.
    pub took: Duration,
}

/// How a program ended.
#[derive(Debug, thiserror::Error)]
pub enum Ended {
    /// The program exited with this code; 0 is success.
    #[error("exited with code {0}")]
    Exited(i32),
    /// The program was killed by this signal.
    #[error("was killed by signal {0}")]
    Signalled(i32),
    /// The program overran its limit, and was killed with all its descendants.
    #[error("took longer than its limit of {} ms and was killed", .0.as_millis())]
    TimedOut(Duration),
    /// The program overran its limit, and some of its processes survived the kill.
    #[error("took longer than its limit of {} ms and could not be killed: {left}", limit.as_millis())]
    Unkillable {
        /// The limit.
        limit: Duration,
        /// The surviving processes.
        left: NotSwept,
    },
    /// The program could not be started.
    #[error(transparent)]
    NotStarted(#[from] SpawnError),
    /// The program's exit status could not be read.
    #[error("has an unknown exit status: {0}")]
    Lost(io::Error),
}

impl Outcome {
    /// Whether the program ran and exited with 0.
    #[must_use]
    pub fn succeeded(&self) -> bool {
        matches!(self.ended, Ended::Exited(0))
    }
}

impl From<ExitStatus> for Ended {
    fn from(status: ExitStatus) -> Self {
        match (status.code(), status.signal()) {
            (Some(code), _) => Self::Exited(code),
            (None, Some(signal)) => Self::Signalled(signal),
            (None, None) => Self::Lost(io::Error::other(format!("unrecognized status {status}"))),
        }
    }
}

/// Runs programs one after the other or at once; clones share the thread that kills.
#[derive(Clone, Debug)]
pub struct Runner {
    sweeper: Sweeper,
    mark: Arc<str>,
    runs: Arc<AtomicU64>,
}

/// How long the kill of a program that overran may take.
pub const KILL_WITHIN: Duration = Duration::from_secs(2);
/// How long after a program's end its remaining children may keep writing to its pipe before they are killed.
const OUTPUT_AFTER_END: Duration = Duration::from_millis(100);

impl Runner {
    /// A runner. `mark` names the caller on this machine, for instance by its state directory: processes left
    /// over by an earlier runner of the same mark are found by it, see
    /// [`kill_left_over`](Self::kill_left_over).
    ///
    /// # Errors
    /// If the thread that kills cannot be started.
    pub fn new(mark: &str) -> io::Result<Self> {
        Ok(Self { sweeper: Sweeper::start()?, mark: mark.into(), runs: Arc::new(AtomicU64::new(0)) })
    }

    /// Kills any processes that programs of an earlier runner with the same mark have left. Call it at a
    /// daemon's start.
    ///
    /// # Errors
    /// [`NotSwept`], with the processes that could not be killed.
    pub async fn kill_left_over(&self) -> Result<(), NotSwept> {
        self.kill(self.mark.to_string()).await
    }

    /// Runs a program to its end, or to its limit. After a timeout, all its descendants are killed. After a
    /// normal end, only those in its process group or with its output open are: a search of all processes
    /// would cost too much each time. [`kill_left_over`](Self::kill_left_over) finds the rest.
    pub async fn run(&self, program: &Program) -> Outcome {
        let began = Instant::now();
        let mut collector = Collector::new(&program.ticket, &program.path.display().to_string());
        let ended = match self.run_collecting(program, &mut collector).await {
            Ok(ended) => ended,
            Err(error) => Ended::NotStarted(error),
        };
        Outcome { ended, tail: collector.finish(), took: began.elapsed() }
    }

    async fn run_collecting(&self, program: &Program, output: &mut Collector) -> Result<Ended, SpawnError> {
        let mark = format!("{}/{}", self.mark, self.runs.fetch_add(1, Ordering::Relaxed));
        let machine = |source| SpawnError::Machine { program: program.path.clone(), source };
        let began = Instant::now();
        let mut user = None;
        if let Some(name) = program.user.clone() {
            let Ok(found) = timeout(program.within, spawn_blocking(move || User::find_usable(&name))).await
            else {
                return Ok(Ended::TimedOut(program.within));
            };
            user = Some(found.map_err(|error| machine(error.into()))??);
        }
        let (reader, stdout) = io::pipe().map_err(machine)?;
        user.iter().for_each(|user| user.share(&stdout));
        let stderr = stdout.try_clone().map_err(machine)?;
        let mut reader = pipe::Receiver::from_owned_fd(reader.into()).map_err(machine)?;
        let mut env = program.env.clone();
        env.insert(MARK_VARIABLE.to_owned(), mark.clone());
        let mut argv = vec![program.path.clone().into_os_string()];
        argv.extend_from_slice(&program.arguments);
        let streams = [Stdio::null(), stdout.into(), stderr.into()];
        let running = Running::spawn_as(user.as_ref(), &program.path, &argv, env, streams)?;
        running.drop_priority();
        let running = Guarded { running: Some(running), sweeper: self.sweeper.clone(), mark: mark.clone() };

        let until_end = async {
            tokio::select! {
                ended = running.ended() => ended,
                ended = async { output.drain(&mut reader).await; running.ended().await } => ended,
            }
        };
        match timeout(program.within.saturating_sub(began.elapsed()), until_end).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                return Ok(Ended::Lost(error));
            }
            Err(_elapsed) => return Ok(self.end_overrun(program, running, mark).await),
        }
        let status = running.release().reap();
        if timeout(OUTPUT_AFTER_END, output.drain(&mut reader)).await.is_err() {
            // A process has left the process group and still holds the pipe. Killing it cannot change the
            // outcome.
            let _ = self.kill(mark).await;
        }
        Ok(status.map_or_else(Ended::Lost, Ended::from))
    }

    async fn end_overrun(&self, program: &Program, running: Guarded, mark: String) -> Ended {
        let killed = self.kill(mark).await;
        match killed {
            Ok(()) => match running.release().reap() {
                Ok(_) => Ended::TimedOut(program.within),
                Err(error) => Ended::Lost(error),
            },
            // The child is not reaped, since that would block until it dies, if it ever does.
            Err(left) => Ended::Unkillable { limit: program.within, left },
        }
    }

    async fn kill(&self, mark: String) -> Result<(), NotSwept> {
        self.sweeper
            .kill(Target { mark, cgroups: Vec::new(), processes: BTreeSet::new() }, KILL_WITHIN)
            .await
            .map(|_| ())
    }
}

/// A running program that is killed with all its descendants if the run is cancelled.
#[derive(Debug)]
struct Guarded {
    running: Option<Running>,
    sweeper: Sweeper,
    mark: String,
}

impl Guarded {
    /// Waits until the program has ended. Safe to cancel.
    async fn ended(&self) -> io::Result<()> {
        match &self.running {
            Some(running) => running.ended().await,
            None => Ok(()),
        }
    }

    /// Kills the rest of the program's process group, and returns the program for reaping.
    fn release(mut self) -> Running {
        let running = self.running.take().expect("only this takes it, and it consumes the guard");
        running.kill_group();
        running
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        let Some(running) = self.running.take() else { return };
        running.kill_group();
        // Without a runtime this process is ending, and its children are inherited by another.
        let Ok(runtime) = Handle::try_current() else { return };
        let target =
            Target { mark: std::mem::take(&mut self.mark), cgroups: Vec::new(), processes: BTreeSet::new() };
        let sweeper = self.sweeper.clone();
        runtime.spawn(async move {
            // Survivors are not waited for. The next daemon's `kill_left_over` finds them.
            let _ = sweeper.kill(target, KILL_WITHIN).await;
            if running.ended().await.is_ok() {
                // Reaped only so that no zombie remains. The exit status is not needed.
                let _ = running.reap();
            }
        });
    }
}

#[cfg(test)]
mod tests;
