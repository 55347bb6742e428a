//! The fence level of an agent: switches each plug off, and confirms that with the agent's `status`.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use sitegate_backend::drivers::agent::Agent;
use sitegate_backend::off_loop;
use sitegate_backend::on_thread;
use sitegate_backend::program::{Environment, Exited, Input, ProgramError, Role, Run, Runner};
use sitegate_fence_client::wire::{Name, Token};
use sitegate_host::causes::with_causes;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::action::{self, Action};
use super::options::Options;

/// The fence or test for which an agent is run.
#[derive(Clone, Debug)]
pub struct Case {
    /// The resource.
    pub resource: Name,
    /// The token that is fenced.
    pub token: Token,
    /// The number of this run of the level or test. Numbers must not be reused.
    pub run: u64,
    /// The environment of the agent's processes.
    pub environment: Environment,
}

/// Why a fence agent has not done its work for all plugs.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The options file or the environment file cannot be used, for this reason.
    #[error("{0}")]
    Files(String),
    /// The level or test was cancelled before the agent ran.
    #[error("was cancelled before it began")]
    Cancelled,
    /// The last failure of each plug that has failed.
    #[error("{}", .0.join("; "))]
    Plugs(Vec<String>),
}

/// Switches all plugs off in parallel, and returns the proof as a sentence once `status` reports each as off.
/// Failures are retried after a pause until `within` has passed. No process is left running then, nor after
/// `cancel` is sent or dropped.
///
/// Await the future to its end. If it is dropped early, its programs run until the kill that follows the
/// level.
///
/// # Errors
/// The last failure of each plug that is not known to be off.
pub async fn switch_off(
    agent: Arc<Agent>,
    case: Case,
    within: Duration,
    programs: Arc<dyn Runner>,
    cancel: oneshot::Receiver<()>,
) -> Result<String, AgentError> {
    let proof = proof(&agent);
    let runs = AgentRuns::new(agent, case, within, programs, Role::part);
    all_plugs(runs, cancel, |runs, plug| async move { runs.off_for_certain(plug.as_deref()).await })
        .await
        .map(|_| proof)
}

fn proof(agent: &Agent) -> String {
    let name = &agent.name;
    match agent.plugs.as_slice() {
        [] => format!("{name} powered its target off, and status confirmed it"),
        [one] => format!("{name} powered off {one}, and status confirmed it"),
        all => {
            format!("{name} powered off {}, and status confirmed it for each", all.join(", "))
        }
    }
}

/// Runs one task for each plug in parallel, waits for all, and returns their results in the order of the
/// plugs.
///
/// # Errors
/// The failures, if there are any.
pub(super) async fn all_plugs<T, F>(
    runs: AgentRuns,
    mut cancel: oneshot::Receiver<()>,
    work: impl Fn(Arc<AgentRuns>, Option<String>) -> F,
) -> Result<Vec<T>, AgentError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, String>> + Send + 'static,
{
    let mut runs = runs;
    let (go_on, cancelled) = watch::channel(());
    runs.cancelled = cancelled;
    tokio::select! {
        read = runs.read_files() => read.map_err(AgentError::Files)?,
        _ = &mut cancel => return Err(AgentError::Cancelled),
    }
    let targets = action::targets(&runs.agent);
    let runs = Arc::new(runs);
    let mut tasks = JoinSet::new();
    for (number, plug) in targets.into_iter().enumerate() {
        let work = work(Arc::clone(&runs), plug);
        tasks.spawn(async move { (number, work.await) });
    }
    let mut all = pin!(async move {
        let mut ends = Vec::new();
        while let Some(end) = tasks.join_next().await {
            // A task that panicked has proved nothing.
            ends.push(end.unwrap_or_else(|error| (usize::MAX, Err(error.to_string()))));
        }
        ends.sort_by_key(|(number, _)| *number);
        ends
    });
    let ends = tokio::select! {
        ends = &mut all => ends,
        _ = cancel => {
            drop(go_on);
            all.await
        }
    };
    let (good, bad): (Vec<_>, Vec<_>) = ends.into_iter().map(|(_, end)| end).partition(Result::is_ok);
    if bad.is_empty() {
        return Ok(good.into_iter().filter_map(Result::ok).collect());
    }
    Err(AgentError::Plugs(bad.into_iter().filter_map(Result::err).collect()))
}

/// All runs of an agent for one level or test.
#[derive(Debug)]
pub(super) struct AgentRuns {
    pub(super) agent: Arc<Agent>,
    case: Case,
    programs: Arc<dyn Runner>,
    secrets: Options,
    variables: Options,
    role: fn(u64, u32) -> Role,
    /// How many programs were run.
    parts: AtomicU32,
    until: Instant,
    /// A channel whose sender is dropped when the level or test is cancelled.
    cancelled: watch::Receiver<()>,
}

impl AgentRuns {
    pub(super) fn new(
        agent: Arc<Agent>,
        case: Case,
        within: Duration,
        programs: Arc<dyn Runner>,
        role: fn(u64, u32) -> Role,
    ) -> Self {
        // A placeholder: `all_plugs` sets the real channel.
        let (_, cancelled) = watch::channel(());
        let secrets = Options::default();
        let parts = AtomicU32::new(0);
        let until = Instant::now() + within;
        Self { agent, case, programs, secrets, variables: Options::default(), role, parts, until, cancelled }
    }

    /// Reads the options file and the environment file, once for all runs.
    async fn read_files(&mut self) -> Result<(), String> {
        self.secrets = self.read(self.agent.options_file.as_deref()).await?;
        self.variables = self.read(self.agent.environment_file.as_deref()).await?;
        Ok(())
    }

    /// On another thread, because a file system may hang.
    async fn read(&self, path: Option<&Path>) -> Result<Options, String> {
        let Some(path) = path.map(Path::to_owned) else { return Ok(Options::default()) };
        let shown = path.display().to_string();
        let read =
            on_thread("options-file", move || Options::read(&path).map_err(|error| with_causes(&error)));
        let read = read.map_err(|error| format!("cannot start a thread: {error}"))?;
        let read = timeout(self.left(), read).await;
        let read = read.map_err(|_| format!("timed out reading {shown}: its file system hangs"))?;
        read.map_err(|_| format!("the thread that reads {shown} has ended"))?
    }

    async fn off_for_certain(&self, plug: Option<&str>) -> Result<(), String> {
        let mut action = Action::Off;
        let mut earlier: Option<String> = None;
        for attempt in 1.. {
            let why = match (action, self.run(action, plug, self.agent.attempt_within).await) {
                (Action::Off, Ok(Exited { code: 0, .. })) => {
                    action = Action::Status;
                    continue;
                }
                (Action::Status, Ok(Exited { code: Action::IS_OFF, .. })) => return Ok(()),
                (Action::Status, Ok(Exited { code: Action::IS_ON, .. })) => {
                    action = Action::Off;
                    "off succeeded, but status reports that the target is still on".to_owned()
                }
                (action, Ok(exited)) => format!("{action} {exited}"),
                (action, Err(why)) => format!("{action} {why}"),
            };
            let why = format!("{}: {why}", self.shown(plug));
            // A timeout at the end of the level is less informative than the failure before it.
            let why = earlier.take().filter(|_| self.left().is_zero()).unwrap_or(why);
            if self.cancelled.has_changed().is_err() || self.left() <= self.agent.retry_after {
                return Err(format!("{why}; gave up after {attempt} attempts"));
            }
            warn!(ticket = %self.case.resource, "{why}; retrying in {} ms", self.agent.retry_after.as_millis());
            let mut cancelled = self.cancelled.clone();
            tokio::select! {
                () = sleep(self.agent.retry_after) => {}
                _ = cancelled.changed() => {}
            }
            earlier = Some(why);
        }
        unreachable!("attempts are numbered without end")
    }

    /// One run of the agent, to its end or its limit.
    pub(super) async fn run(
        &self,
        action: Action,
        plug: Option<&str>,
        within: Duration,
    ) -> Result<Exited, ProgramError> {
        let agent = Arc::clone(&self.agent);
        let program = off_loop("agent", move || agent.program().display().to_string()).await;
        let program = program.map_err(|error| ProgramError::NotContained(error.into()))?;
        let part = self.parts.fetch_add(1, Ordering::Relaxed);
        let Case { resource, token, run, environment } = self.case.clone();
        let run = Run {
            resource,
            token,
            role: (self.role)(run, part),
            command: vec![program],
            user: None,
            input: Input::new(
                action::input(&self.agent, &self.secrets, action, plug),
                self.variables.to_map(),
            ),
            shown: format!("{} {action}", self.shown(plug)),
            within: within.min(self.left()),
            environment,
        };
        let (go_on, cancel) = oneshot::channel();
        let mut ended = self.programs.run(run, cancel);
        let mut cancelled = self.cancelled.clone();
        tokio::select! {
            ended = &mut ended => ended,
            // The run is not dropped, because it must kill the processes that it has started.
            _ = cancelled.changed() => {
                drop(go_on);
                ended.await
            }
        }
    }

    pub(super) fn shown(&self, plug: Option<&str>) -> String {
        plug.map_or_else(|| self.agent.name.clone(), |plug| format!("{} {plug}", self.agent.name))
    }

    pub(super) fn left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }
}
