//! The threads that start programs. Creating a control group and forking can take ten milliseconds on a busy
//! machine, and the loop that fences must not wait for that.
//!
//! One thread starts the programs of plans and the other starts all others, so that no plan waits behind a
//! thousand starting resources. A kill of a resource may miss a program that is just being started, so it
//! waits for that start and kills again.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, thread};

use sitegate_backend::program::Role;
use sitegate_fence_client::wire::Name;
use sitegate_host::cgroup::Cgroup;
use sitegate_host::spawn::{Running, SpawnError};
use tokio::net::unix::pipe;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::sleep;

use crate::{helper, keeper};

/// A program under its keeper.
#[derive(Debug)]
pub struct Contained {
    /// The keeper.
    pub keeper: Running,
    /// The keeper's report.
    pub report: pipe::Receiver,
    /// The program's output.
    pub output: pipe::Receiver,
}

/// Why a program was not started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The start was cancelled.
    #[error("was cancelled before it began")]
    GivenUp,
    /// The keeper could not be started. A failure of the program itself is in the keeper's report.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// The start did not get its turn in time: the kernel hangs in another start, or too many are queued.
    #[error("was not started in time: the thread that starts programs is busy, or hangs")]
    TooLate,
    /// A thread is gone, which is a bug.
    #[error("the thread that starts programs has ended")]
    Gone,
}

/// A keeper to be started.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) resource: Name,
    pub(super) role: Role,
    /// The program's time limit, which also limits its wait in the queue.
    pub(super) within: Duration,
    pub(super) keeper: PathBuf,
    /// The invocation's arguments.
    pub(super) arguments: Vec<OsString>,
    /// The control group to start in, which is created if needed.
    pub(super) group: Option<Cgroup>,
    pub(super) env: BTreeMap<String, String>,
    pub(super) stdin: Stdio,
}

/// A thread that starts programs.
#[derive(Debug)]
pub(super) struct Starter {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Queue {
    /// A caller that gives up removes its entry, so the queue stays bounded however long the kernel hangs.
    waiting: VecDeque<Waiting>,
    last: u64,
    /// The job that is being started, and its resource.
    under_way: Option<(u64, Name)>,
    ended: bool,
}

#[derive(Debug)]
struct Waiting {
    number: u64,
    job: Job,
    runtime: Handle,
    started: oneshot::Sender<Result<Contained, StartError>>,
}

impl Starter {
    /// Starts the thread, which ends when the result is dropped.
    pub(super) fn start(name: &str) -> io::Result<Self> {
        let shared = Arc::new(Shared::default());
        let serves = Arc::clone(&shared);
        thread::Builder::new().name(name.to_owned()).spawn(move || serves.serve())?;
        Ok(Self { shared })
    }

    /// Starts a keeper, unless `cancel` comes first or the job times out in the queue. A start that has begun
    /// is completed, and the result shows whether `cancel` came meanwhile. The future must be awaited to its
    /// end, or a started program would be left unattended.
    pub(super) async fn run(
        &self,
        job: Job,
        cancel: &mut oneshot::Receiver<()>,
    ) -> Result<(Contained, bool), StartError> {
        if !matches!(cancel.try_recv(), Err(TryRecvError::Empty)) {
            return Err(StartError::GivenUp);
        }
        let (started, mut answer) = oneshot::channel();
        let within = job.within;
        let number = self.shared.queue(job, started)?;
        let (answer, given_up) = tokio::select! {
            answer = &mut answer => (answer, false),
            _ = cancel => {
                if self.shared.take_back(number) {
                    return Err(StartError::GivenUp);
                }
                (answer.await, true)
            }
            () = sleep(within) => {
                if self.shared.take_back(number) {
                    return Err(StartError::TooLate);
                }
                (answer.await, false)
            }
        };
        answer.unwrap_or(Err(StartError::Gone)).map(|contained| (contained, given_up))
    }

    /// A starter that hangs while it starts a program of the resource.
    #[cfg(test)]
    pub(super) fn hanging(resource: &Name) -> Self {
        let queue = Queue { under_way: Some((1, resource.clone())), ..Queue::default() };
        Self { shared: Arc::new(Shared { queue: Mutex::new(queue), changed: Condvar::new() }) }
    }

    /// The number of the resource's hook or level that is being started, if there is one. Tests and checks do
    /// not count.
    pub(super) fn under_way(&self, resource: &Name) -> Option<u64> {
        let queue = self.shared.lock();
        queue.under_way.as_ref().filter(|(_, of)| of == resource).map(|(number, _)| *number)
    }
}

impl Drop for Starter {
    fn drop(&mut self) {
        self.shared.lock().ended = true;
        self.shared.changed.notify_all();
    }
}

impl Shared {
    fn queue(
        &self,
        job: Job,
        started: oneshot::Sender<Result<Contained, StartError>>,
    ) -> Result<u64, StartError> {
        let mut queue = self.lock();
        if queue.ended {
            return Err(StartError::Gone);
        }
        queue.last += 1;
        let number = queue.last;
        queue.waiting.push_back(Waiting { number, job, runtime: Handle::current(), started });
        drop(queue);
        self.changed.notify_all();
        Ok(number)
    }

    /// Removes a job from the queue. Returns false if it has already begun.
    fn take_back(&self, number: u64) -> bool {
        let mut queue = self.lock();
        let before = queue.waiting.len();
        queue.waiting.retain(|waiting| waiting.number != number);
        queue.waiting.len() < before
    }

    fn serve(&self) {
        let _gone = Gone(self);
        while let Some(Waiting { job, runtime, started, .. }) = self.next() {
            let _runtime = runtime.enter();
            let outcome = job.start();
            self.lock().under_way = None;
            // The caller always waits for this answer.
            let _ = started.send(outcome);
        }
    }

    fn next(&self) -> Option<Waiting> {
        let queue = self.lock();
        let idle = |queue: &mut Queue| queue.waiting.is_empty() && !queue.ended;
        let mut queue = self.changed.wait_while(queue, idle).unwrap_or_else(PoisonError::into_inner);
        if queue.ended {
            return None;
        }
        let waiting = queue.waiting.pop_front()?;
        // A test of a plan fences nothing, leaves nothing running, and may hang.
        let counts = !matches!(
            waiting.job.role,
            Role::Trial { .. } | Role::Monitor | Role::Announce | Role::CatchUp | Role::Check(_)
        );
        queue.under_way = counts.then(|| (waiting.number, waiting.job.resource.clone()));
        Some(waiting)
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Fails the waiting callers if the thread ends.
struct Gone<'a>(&'a Shared);

impl Drop for Gone<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.ended = true;
        queue.under_way = None;
        queue.waiting.clear();
    }
}

impl Job {
    fn start(self) -> Result<Contained, StartError> {
        let Self { keeper, arguments, group, env, stdin, .. } = self;
        let machine = |source| SpawnError::Machine { program: keeper.clone(), source };
        group.map_or(Ok(()), |group| group.create()).map_err(machine)?;
        let (report, stdout) = io::pipe().map_err(machine)?;
        let (output, stderr) = io::pipe().map_err(machine)?;
        let report = pipe::Receiver::from_owned_fd(report.into()).map_err(machine)?;
        let output = pipe::Receiver::from_owned_fd(output.into()).map_err(machine)?;
        let argv = ["sitegate-fenced".into(), keeper::SUBCOMMAND.into()];
        let env =
            env.into_iter().map(|(name, value)| (name, value.into())).chain(helper::variables(arguments));
        let keeper = Running::spawn(&keeper, &argv, env, stdin, stdout.into(), stderr.into())?;
        Ok(Contained { keeper, report, output })
    }
}

#[cfg(test)]
mod tests;
