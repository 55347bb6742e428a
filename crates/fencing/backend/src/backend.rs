//! The trait that a back end implements.

use std::future::ready;
use std::path::PathBuf;
use std::sync::Arc;

use sitegate_fence_client::facts::Facts;
use sitegate_fence_client::status::Found;
pub use sitegate_types::Health;

use crate::attempt::Attempt;
use crate::check::{CheckContext, Findings, LevelSpans, Usage};
use crate::cluster::{Cluster, ClusterSetup};
use crate::error::BackendError;
use crate::machine::Machine;
use crate::program::{BoxFuture, Exited};
use crate::settings::Settings;
use crate::verb::{CHANGING, CRASHED, ENDED, NOT_RUNNING, UNPROVEN, Verb};

/// Starts, stops, watches and fences what a ticket gates.
///
/// The methods that return a future run on the thread that enforces deadlines, and neither they nor their
/// futures may block. A future is run to its end, which must come within [`Attempt::within`] and soon after
/// [`Attempt::cancel`].
///
/// Every operation must be idempotent, and `fence` must be harmless when nothing runs.
pub trait Backend: Send + Sync + 'static {
    /// The parsed keys of one of the back end's hooks or levels.
    type Settings: Settings;

    /// Starts the resource, and ends when it is up.
    fn start(&self, _hook: &Self::Settings, _attempt: Attempt) -> Outcome<()> {
        unsupported::<Self::Settings, _>(Verb::Start)
    }

    /// Why [`start`](Self::start) would fail now, beyond a missing program or user. It is called every few
    /// seconds while the site does not hold the ticket, so it must be cheap and change nothing. May block;
    /// never runs in the daemon's loop.
    fn why_unready(&self, _hook: &Self::Settings) -> Option<String> {
        None
    }

    /// The facts by which the standby is compared with the holder. It changes nothing. `hook` is the `start` hook.
    /// Called only with [`Descriptor::has_facts`](crate::Descriptor).
    fn facts(&self, _hook: &Self::Settings, _attempt: Attempt) -> Outcome<Facts> {
        Box::pin(ready(Ok(Facts::new())))
    }

    /// Does the slow part of a hand-over while the resource still serves its clients, and fails if that does not
    /// converge. `hook` is the `stop` hook. Called only with [`Descriptor::catches_up`](crate::Descriptor).
    fn catch_up(&self, _hook: &Self::Settings, _attempt: Attempt) -> Outcome<()> {
        Box::pin(ready(Ok(())))
    }

    /// Stops the resource gracefully, and fails if it still runs.
    fn stop(&self, _hook: &Self::Settings, _attempt: Attempt) -> Outcome<()> {
        unsupported::<Self::Settings, _>(Verb::Stop)
    }

    /// Returns whether the resource runs, and fails if that is not known.
    fn status(&self, _hook: &Self::Settings, _attempt: Attempt) -> Outcome<Presence> {
        unsupported::<Self::Settings, _>(Verb::Status)
    }

    /// Returns whether a started resource is up, and fails if that is not known. `hook` is the `status` hook.
    /// Override this if the resource has several parts: [`status`](Self::status) asks whether any of them
    /// runs.
    fn monitor(&self, hook: &Self::Settings, attempt: Attempt) -> Outcome<Health> {
        let status = self.status(hook, attempt);
        let subject = hook.subject();
        Box::pin(async move {
            Ok(match status.await? {
                Presence::Running => Health::Up,
                Presence::Stopped => Health::Down(format!("{subject} is not running")),
            })
        })
    }

    /// The PID file of the service's main process, if nothing restarts that process. Its end then brings the
    /// next [`monitor`](Self::monitor) forward. `hook` is the `status` hook.
    fn pid_file(&self, _hook: &Self::Settings) -> Option<PathBuf> {
        None
    }

    /// Makes certain that the resource does not run, and returns the proof as a sentence for the receipt.
    /// Another site starts the resource on the strength of this success.
    fn fence(&self, level: &Self::Settings, attempt: Attempt, machine: &mut dyn Machine) -> Outcome<String>;

    /// Finds out whether [`fence`](Self::fence) would work, and fences nothing: `sitegate fence test`.
    fn test(&self, level: &Self::Settings, attempt: Attempt) -> BoxFuture<Found>;

    /// The regular test of a level, if [`Descriptor::is_tested_regularly`](crate::Descriptor::is_tested_regularly).
    fn review(&self, level: &Self::Settings, attempt: Attempt) -> BoxFuture<Review> {
        let found = self.test(level, attempt);
        Box::pin(async { found.await.into() })
    }

    /// Checks the back end's levels against this host. An error refuses a reload. May block for some seconds;
    /// never runs in the daemon's loop.
    fn check(&self, _levels: &[(&LevelSpans, &Self::Settings)], _context: CheckContext<'_>) -> Findings {
        Findings::default()
    }

    /// Warnings about the service that it drives, for `sitegate check` and `sitegate-fenced --check`. May
    /// block for some seconds. Called even if nothing uses the back end.
    fn warnings(&self, _usages: &[Usage<'_, Self::Settings>], _context: CheckContext<'_>) -> Vec<String> {
        Vec::new()
    }

    /// Prepares this host when the daemon starts, if the configuration uses the back end.
    fn prepare(&self) {}

    /// Starts the tasks that follow the back end's cluster, if it has one. Called once, in the daemon's
    /// runtime, before any hook or level. A reload may add the first ticket later, so the tasks must idle
    /// while they have none.
    fn join_cluster(&self, _setup: &ClusterSetup) -> Option<Arc<dyn Cluster>> {
        None
    }
}

/// The work of an operation.
pub type Outcome<T> = BoxFuture<Result<T, BackendError>>;

/// The result of a `status` hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Some of the resource runs, or is about to.
    Running,
    /// No part of the resource runs.
    Stopped,
}

pub(crate) fn unsupported<S: Settings, T: Send + 'static>(verb: Verb) -> Outcome<T> {
    Box::pin(ready(Err(BackendError::Unsupported { backend: S::DESCRIPTOR.name, verb })))
}

impl TryFrom<Exited> for Presence {
    type Error = BackendError;

    /// Reads the exit code of a status program.
    fn try_from(exited: Exited) -> Result<Self, BackendError> {
        match exited.code {
            0 => Ok(Self::Running),
            code if code == i32::from(NOT_RUNNING) => Ok(Self::Stopped),
            _ => Err(BackendError::Exited(exited)),
        }
    }
}

impl TryFrom<Exited> for Health {
    type Error = BackendError;

    /// Reads the exit code of a back end's own helper.
    fn try_from(exited: Exited) -> Result<Self, BackendError> {
        let why = exited.tail.trim().to_owned();
        match u8::try_from(exited.code) {
            Ok(0) => Ok(Self::Up),
            Ok(NOT_RUNNING) => Ok(Self::Down(why)),
            Ok(CHANGING) => Ok(Self::Changing(why)),
            Ok(ENDED) => Ok(Self::Ended(why)),
            Ok(CRASHED) => Ok(Self::Crashed(why)),
            _ => Err(BackendError::Exited(exited)),
        }
    }
}

/// The result of a level's regular test.
#[derive(Debug)]
pub struct Review {
    /// Whether the level would work now.
    pub found: Found,
    /// Why the level may fail after a crash of the service, and the cure.
    pub fragile: Option<String>,
    /// Why the level no longer fits the service that it was written for, and the cure.
    pub outdated: Option<String>,
}

impl From<Found> for Review {
    fn from(found: Found) -> Self {
        Self { found, fragile: None, outdated: None }
    }
}

/// The result of a test by a back end's own helper.
pub fn tested(ended: Result<Exited, BackendError>) -> Found {
    match ended {
        Err(BackendError::Exited(exited)) if exited.code == i32::from(UNPROVEN) => {
            Found::Untested { what: exited.tail }
        }
        ended => found(ended.map(|exited| exited.tail)),
    }
}

/// The result of a test, from what a fence would do or why it would fail.
pub fn found(tested: Result<String, impl std::fmt::Display>) -> Found {
    tested.map_or_else(|why| Found::Failed { why: why.to_string() }, |what| Found::Ready { what })
}

/// The facts that a back end's own helper prints as its last line.
pub fn printed_facts(
    output: impl Future<Output = Result<String, BackendError>> + Send + 'static,
) -> Outcome<Facts> {
    let unreadable = |_| BackendError::other("there are too many, or they are garbled");
    Box::pin(async move {
        serde_json::from_str(output.await?.lines().last().unwrap_or_default()).map_err(unreadable)
    })
}
