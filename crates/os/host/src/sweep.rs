//! Kills all descendants of a program, and verifies that none is left.
//!
//! They are found in three ways, so that any one may fail: by their control groups, by a mark in the
//! environment that children inherit, and by descent from those and from known processes (orphans go to a
//! subreaper, see prctl(2)). Processes outside a control group are first all stopped, so that none forks away
//! during the kill.

use std::collections::BTreeSet;
use std::io;
use std::iter;
use std::os::fd::{AsFd, OwnedFd};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::Signal;
use rustix::time::Timespec;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::harmless::is_harmless;
use crate::process::{self, Process, Stat};

mod look;
mod target;

pub use target::{MARK_VARIABLE, Target};

use look::{Look, Marks};

/// The proof that all processes of a target are dead.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swept {
    /// How many processes were found outside of control groups.
    pub processes: usize,
    /// Those that are [harmless](is_harmless), but not gone yet. Only [`Sweeper::kill_before`] leaves any.
    pub exiting: BTreeSet<Process>,
}

/// A target could not be emptied in the time given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not all processes are dead: {0}")]
pub struct NotSwept(pub String);

/// How many kills may wait for the sweeper's thread. It takes all waiting kills at each scan, so many wait
/// only while it hangs in the kernel. The limit covers 10 000 resources, each with a further kill of one
/// program.
const JOBS_MAX: usize = 32 * 1024;
/// How long after its limit a kill fails at the latest, even if the sweeper's thread hangs. This allows a few
/// scans of a large process table.
const ANSWER_AFTER: Duration = Duration::from_secs(1);

/// One thread that carries out all kills. Scanning the process table is the expensive part, and one scan
/// serves all waiting kills.
#[derive(Clone, Debug)]
pub struct Sweeper {
    jobs: mpsc::Sender<Job>,
}

#[derive(Debug)]
struct Job {
    target: Target,
    until: Instant,
    /// See [`Sweeper::kill_before`].
    successors: Option<&'static str>,
    signalled: BTreeSet<Process>,
    /// The target's control groups that still have processes.
    populated: Vec<String>,
    /// How many scans in a row have found no new process, and all stopped.
    still_looks: u32,
    /// How many scans in a row have found nothing.
    empty_looks: u32,
    /// The processes that were in the middle of an exec at the first empty scan, and still are.
    doubtful: BTreeSet<Process>,
    /// See [`Swept::exiting`].
    exiting: BTreeSet<Process>,
    trouble: Option<String>,
    done: oneshot::Sender<Result<Swept, NotSwept>>,
}

impl Sweeper {
    /// Starts the thread. It ends with the last clone of this.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start() -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel(JOBS_MAX);
        thread::Builder::new().name("sweeper".to_owned()).spawn(move || serve(queue))?;
        Ok(Self { jobs })
    }

    /// Kills all processes of `target`, and waits at most `within` until they are dead. If the sweeper's
    /// thread hangs, the kill fails.
    ///
    /// # Errors
    /// [`NotSwept`], with the surviving processes and the cause.
    pub async fn kill(&self, target: Target, within: Duration) -> Result<Swept, NotSwept> {
        self.kill_before(None, target, within).await
    }

    /// Like [`kill`](Self::kill), for a caller that starts new programs inside `target` once `within` has
    /// passed. The names of their control groups, and the next part of their marks, begin with `successors`.
    ///
    /// On a busy machine the kill can outlast its limit. It then spares those programs and removes no control
    /// group, but still kills the rest, and succeeds only if nothing at all is left.
    ///
    /// # Errors
    /// [`NotSwept`] with what is left and why.
    pub async fn kill_before(
        &self,
        successors: Option<&'static str>,
        target: Target,
        within: Duration,
    ) -> Result<Swept, NotSwept> {
        let (done, result) = oneshot::channel();
        let job = Job { successors, ..Job::new(target, Instant::now() + within, done) };
        let gone = || NotSwept("the kill thread has exited".to_owned());
        self.jobs.try_send(job).map_err(|refused| match refused {
            TrySendError::Full(_) => {
                NotSwept(format!("the kill thread is stuck, with {JOBS_MAX} requests queued"))
            }
            TrySendError::Closed(_) => gone(),
        })?;
        match timeout(within + ANSWER_AFTER, result).await {
            Ok(answer) => answer.map_err(|_| gone())?,
            Err(_elapsed) => Err(NotSwept("the kill thread is not responding".to_owned())),
        }
    }
}

/// The living processes that bear `mark`, and their descendants. Reads all of /proc, which may hang.
///
/// # Errors
/// The list may be incomplete.
pub fn marked(mark: String) -> io::Result<Vec<Stat>> {
    let look = Look::take(&mut Marks::default());
    let found =
        look.belonging(&Target { mark, cgroups: Vec::new(), processes: BTreeSet::new() }, &BTreeSet::new());
    look.failed.map_or(Ok(found), |why| Err(io::Error::other(why)))
}

/// The longest wait for deaths before the next scan. Only a scan shows that a process has forked or stopped.
const LOOK_AGAIN: Duration = Duration::from_millis(2);

fn serve(mut queue: mpsc::Receiver<Job>) {
    while let Some(first) = queue.blocking_recv() {
        let mut jobs = vec![first];
        let mut marks = Marks::default();
        while !jobs.is_empty() {
            jobs.extend(iter::from_fn(|| queue.try_recv().ok()));
            jobs = pass(jobs, &mut marks);
        }
    }
}

/// One scan of all processes for all jobs. Returns the jobs that are not done.
fn pass(mut jobs: Vec<Job>, marks: &mut Marks) -> Vec<Job> {
    let mut dying = Vec::new();
    let mut rest = Vec::new();
    for job in &mut jobs {
        job.kill_groups();
    }
    if jobs.iter().any(Job::wants_a_look) {
        let look = Look::take(marks);
        for mut job in jobs {
            match job.advance(&look, &mut dying) {
                Progress::Done(result) => {
                    // The caller may have stopped waiting.
                    let _ = job.done.send(result);
                }
                Progress::Again => rest.push(job),
            }
        }
    } else {
        rest = jobs;
    }
    if !rest.is_empty() {
        wait_for_deaths(&dying);
    }
    rest
}

enum Progress {
    Done(Result<Swept, NotSwept>),
    Again,
}

impl Job {
    fn new(target: Target, until: Instant, done: oneshot::Sender<Result<Swept, NotSwept>>) -> Self {
        Self {
            target,
            until,
            successors: None,
            signalled: BTreeSet::new(),
            populated: Vec::new(),
            still_looks: 0,
            empty_looks: 0,
            doubtful: BTreeSet::new(),
            exiting: BTreeSet::new(),
            trouble: None,
            done,
        }
    }

    /// Kills the processes in the control groups, and records which groups are still populated.
    fn kill_groups(&mut self) {
        self.populated.clear();
        for group in &self.target.cgroups {
            let killed = self.spared().map_or_else(|| group.kill(), |spared| group.kill_except(spared));
            match killed.and_then(|()| group.populated()) {
                Ok(false) => {}
                Ok(true) => self.populated.push(format!("in {}", group.path().display())),
                Err(error) => self.populated.push(format!("{}: {error}", group.path().display())),
            }
        }
    }

    /// The prefix of the groups and marks that must be spared by now. Call it right before acting: this
    /// thread may have been held up.
    fn spared(&self) -> Option<&'static str> {
        self.successors.filter(|_| Instant::now() >= self.until)
    }

    /// Whether to scan for processes outside the control groups. That is mostly unnecessary while the groups
    /// are still emptying.
    fn wants_a_look(&self) -> bool {
        self.populated.is_empty() || self.is_late()
    }

    fn is_late(&self) -> bool {
        self.until.saturating_duration_since(Instant::now()) < PLAIN_KILLING
    }

    fn advance(&mut self, look: &Look, dying: &mut Vec<OwnedFd>) -> Progress {
        self.trouble.clone_from(&look.failed);
        let mut found = look.belonging(&self.target, &self.signalled);
        if self.successors.is_some() && self.is_late() {
            self.excuse_harmless(&mut found);
        }
        if self.is_over(&found, look) {
            // A successor's group is empty until its first process has joined.
            for group in self.target.cgroups.iter().filter(|_| self.spared().is_none()) {
                group.remove();
            }
            let exiting = std::mem::take(&mut self.exiting);
            return Progress::Done(Ok(Swept { processes: self.signalled.len(), exiting }));
        }
        let signal = self.signal_for(&found);
        let spared = self.spared().map(|spared| look.marked(&format!("{}/{spared}", self.target.mark)));
        for stat in &found {
            // A process that this job has stopped is no successor, and must not stay stopped.
            let is_spared = spared.as_ref().is_some_and(|spared| spared.contains(&stat.process));
            if !is_spared || self.signalled.contains(&stat.process) {
                self.send(stat.process, signal, dying);
            }
        }
        // A scan that found nothing is always followed by a second, even after the limit.
        if Instant::now() < self.until || (self.empty_looks > 0 && self.doubtful.is_empty()) {
            return Progress::Again;
        }
        let found: Vec<Stat> = found.into_iter().chain(look.stats_of(&self.doubtful)).collect();
        let name = |s: &Stat| format!("{} ({})", s.process.pid, process::name(s.process.pid));
        let mut left: Vec<String> = found.iter().take(LEFT_NAMED_MAX).map(name).collect();
        if found.len() > LEFT_NAMED_MAX {
            left.push(format!("and {} more", found.len() - LEFT_NAMED_MAX));
        }
        left.append(&mut self.populated);
        left.extend(self.trouble.take());
        Progress::Done(Err(NotSwept(left.join(", "))))
    }

    /// Counts the harmless processes as dead. Until the kill is late, it is better to wait: a level may have to unmount their files.
    fn excuse_harmless(&mut self, found: &mut Vec<Stat>) {
        self.exiting
            .extend(found.extract_if(.., |stat| is_harmless(stat.process.pid)).map(|stat| stat.process));
        if self.populated.is_empty() || !found.is_empty() {
            return;
        }
        let left = self.target.cgroups.iter().map(|group| match group.populated() {
            Ok(false) => Some(Vec::new()),
            Ok(true) => group.only_harmless(),
            Err(_) => None,
        });
        if let Some(left) = left.collect::<Option<Vec<_>>>() {
            self.exiting.extend(left.into_iter().flatten());
            self.populated.clear();
        }
    }

    /// Whether the kill is complete. One scan can miss a process that was forked into a pid that the scan had
    /// passed. A second scan cannot, since no parent is left by then. Processes in the middle of an exec,
    /// which may be slow on a busy machine, are waited for.
    fn is_over(&mut self, found: &[Stat], look: &Look) -> bool {
        if !found.is_empty() || !self.populated.is_empty() || self.trouble.is_some() {
            self.empty_looks = 0;
            return false;
        }
        // One that has ended meanwhile may have forked first.
        if self.doubtful.iter().any(|process| !look.has(*process)) {
            self.empty_looks = 0;
        }
        if self.empty_looks == 0 {
            self.doubtful.clone_from(&look.in_exec);
        } else {
            self.doubtful.retain(|process| look.in_exec.contains(process));
        }
        self.empty_looks += 1;
        self.empty_looks >= 2 && self.doubtful.is_empty()
    }

    /// The signal to send: SIGSTOP first. Once two scans have found the same processes, all stopped, none can
    /// have forked away, and they are killed. Near the time limit they are killed in any case.
    fn signal_for(&mut self, found: &[Stat]) -> Signal {
        let known = found.iter().all(|stat| self.signalled.contains(&stat.process));
        let still = known && found.iter().all(Stat::stopped);
        self.still_looks = if still { self.still_looks + 1 } else { 0 };
        if self.still_looks >= 2 || self.is_late() { Signal::KILL } else { Signal::STOP }
    }

    fn send(&mut self, process: Process, signal: Signal, dying: &mut Vec<OwnedFd>) {
        let sent = process::hold(process).and_then(|held| match held {
            Some(held) => {
                process::signal(&held, signal)?;
                if signal == Signal::KILL && dying.len() < DYING_MAX {
                    dying.push(held);
                }
                Ok(())
            }
            None => Ok(()),
        });
        self.signalled.insert(process);
        if let Err(error) = sent {
            self.trouble = Some(format!("cannot signal process {}: {error}", process.pid));
        }
    }
}

/// How many surviving processes an error names. It goes into logs, events and replies.
const LEFT_NAMED_MAX: usize = 10;
/// How much of a job's time is kept for plain killing when its processes cannot all be stopped.
const PLAIN_KILLING: Duration = Duration::from_millis(50);
/// How many deaths are waited for by descriptor at once. Others are seen by the next scan.
const DYING_MAX: usize = 256;

fn wait_for_deaths(dying: &[OwnedFd]) {
    let mut fds: Vec<PollFd<'_>> =
        dying.iter().map(|fd| PollFd::from_borrowed_fd(fd.as_fd(), PollFlags::IN)).collect();
    let until = Instant::now() + LOOK_AGAIN;
    while !fds.is_empty() {
        let rest = until.saturating_duration_since(Instant::now());
        match poll(&mut fds, Some(&timespec(rest))) {
            Ok(0) | Err(_) => return,
            Ok(_) => fds.retain(|fd| fd.revents().is_empty()),
        }
    }
    if dying.is_empty() {
        thread::sleep(LOOK_AGAIN);
    }
}

fn timespec(duration: Duration) -> Timespec {
    Timespec {
        tv_sec: i64::try_from(duration.as_secs()).unwrap_or(i64::MAX),
        tv_nsec: i64::from(duration.subsec_nanos()),
    }
}

#[cfg(test)]
mod tests;
