//! Running the programs of resources: `start`, `stop`, and the levels of plans.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use sitegate_backend::off_loop;
use sitegate_backend::program::{
    AdoptError, BoxFuture, Environment, Exited, OWN_PROGRAM, ProgramError, Role, Run, Runner,
};
use sitegate_fence_client::wire::{self, Deadline, Name, Span, Token};
use sitegate_host::clock::{duration_ns, uptime_seconds};
use sitegate_host::process::Stat;
use sitegate_host::spawn::{Running, base_environment};
use sitegate_host::sweep::{self, NotSwept};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::containment::{Contained, Containment, StartError};
use crate::keeper::{Fate, Invocation, Lease};

mod accounts;
mod adoption;
mod ending;
mod inherited;
mod output;
mod places;

use adoption::Adoption;
pub(crate) use adoption::named_process;
use ending::Ending;
use output::Output;

pub use accounts::Accounts;
pub(crate) use inherited::follow_inherited;
pub use places::Places;

/// Runs programs under containment.
#[derive(Clone, Debug)]
pub struct Programs {
    /// Tracks and kills the programs' processes.
    pub containment: Containment,
    /// The file with the leases.
    pub leases: PathBuf,
    /// How long killing may take.
    pub kill_within: Duration,
    /// Lets only one `start` and one `stop` of a resource run at a time.
    pub places: Places,
    /// The accounts that programs run as.
    pub accounts: Accounts,
}

/// How long to wait for the last output of a failed `start` whose remaining processes hold the pipe.
const LAST_OUTPUT: Duration = Duration::from_millis(100);
/// How long a `start` waits for the name service before it takes the account as last known.
const FRESH_ACCOUNT: Duration = Duration::from_secs(1);
/// The longest report of a keeper, in bytes: a sentence with a path or two.
const REPORT_BYTES_MAX: u64 = 16 * 1024;

impl Runner for Programs {
    fn run(&self, run: Run, cancel: oneshot::Receiver<()>) -> BoxFuture<Result<Exited, ProgramError>> {
        let programs = self.clone();
        Box::pin(async move { programs.exit(&run, cancel).await })
    }

    fn adopt(&self, resource: Name, token: Token, pid_file: PathBuf) -> BoxFuture<Result<usize, AdoptError>> {
        let lease = Lease { leases: self.leases.clone(), resource, token };
        Box::pin(Adoption { containment: self.containment.clone(), lease, pid_file }.run())
    }

    fn processes(&self, resource: &Name) -> BoxFuture<io::Result<Vec<Stat>>> {
        let mark = self.containment.mark(resource, None);
        Box::pin(async { off_loop("processes", move || sweep::marked(mark)).await? })
    }
}

impl Programs {
    async fn exit(&self, run: &Run, mut cancel: oneshot::Receiver<()>) -> Result<Exited, ProgramError> {
        let role = run.role.name();
        let mut _place = None;
        if run.role.of_tenure() {
            // The processes of an earlier run are killed before this run begins, so that the kill cannot hit
            // this one.
            _place = tokio::select! {
                place = async {
                    if run.role.stays() {
                        // After that time, the kill below names what is left.
                        drop(timeout(run.within, self.containment.await_exits(&run.resource)).await);
                    }
                    self.places.take(&run.resource, &role).await
                } => Some(place),
                _ = &mut cancel => return Err(ProgramError::NotContained(StartError::GivenUp.into())),
            };
            // Processes that an earlier run has left in this role, perhaps under an earlier daemon, must not
            // run beside this program.
            self.kill(&run.resource, &role).await.map_err(ProgramError::EarlierRun)?;
        }
        let began = Instant::now();
        let user = tokio::select! {
            biased;
            user = self.account(run) => user.map_err(ProgramError::NotContained)?,
            _ = &mut cancel => return Err(ProgramError::NotContained(StartError::GivenUp.into())),
        };
        let invocation = Invocation {
            resource: run.resource.clone(),
            lease: self.lease(run),
            cgroup: None,
            stay: run.role.stays(),
            is_urgent: is_urgent(run),
            user,
            input: run.input.has_bytes(),
            argv: run.command.iter().map(Into::into).collect(),
        };
        let stdin = run.input.stdin().map_err(ProgramError::Input)?;
        let started = self
            .containment
            .run(invocation, run.role, run.within, environment(run), stdin, &mut cancel)
            .await;
        let (contained, given_up) = started.map_err(|error| ProgramError::NotContained(error.into()))?;
        if given_up {
            // A finished oneshot receiver must not be polled again.
            cancel = oneshot::channel().1;
        }
        let (outcome, left_over) =
            self.watch(run, contained, run.within.saturating_sub(began.elapsed()), cancel).await;
        if left_over && let Err(left) = self.kill(&run.resource, &role).await {
            let failure = match outcome {
                Ok(Exited { code: 0, .. }) => None,
                Ok(exited) => Some(exited.to_string()),
                Err(error) => Some(error.to_string()),
            };
            return Err(ProgramError::Survivors { failure, left });
        }
        outcome
    }

    /// The account of the program's user, for its keeper. Only a start asks the name service about a user
    /// that is known.
    async fn account(&self, run: &Run) -> Result<Option<String>, Box<dyn Error + Send + Sync>> {
        let Some(name) = &run.user else { return Ok(None) };
        let patience = if run.role.stays() { FRESH_ACCOUNT.min(run.within / 4) } else { Duration::ZERO };
        Ok(Some(serde_json::to_string(&self.accounts.get(name, patience, run.within).await?)?))
    }

    fn lease(&self, run: &Run) -> Option<Lease> {
        let lease =
            || Lease { leases: self.leases.clone(), resource: run.resource.clone(), token: run.token };
        (run.role.of_tenure() || run.role == Role::Announce).then(lease)
    }

    /// Kills what is left of the runs in one role.
    pub(crate) async fn kill(&self, resource: &Name, role: &str) -> Result<(), NotSwept> {
        self.containment.kill(resource, Some(role), self.kill_within).await.map(drop)
    }

    /// Waits for a program's end. Returns its result, and whether it may have left processes that must be
    /// killed.
    async fn watch(
        &self,
        run: &Run,
        contained: Contained,
        left: Duration,
        cancel: oneshot::Receiver<()>,
    ) -> (Result<Exited, ProgramError>, bool) {
        let Contained { keeper, report, mut output } = contained;
        let mut collector = Output::of(run);
        let ending = {
            let mut report = pin!(timeout(left, read_report(report)));
            let mut cancel = pin!(cancel);
            let mut drained = false;
            loop {
                tokio::select! {
                    report = &mut report => break report.unwrap_or(Ending::Overrun(run.within)),
                    _ = &mut cancel => break Ending::Cancelled,
                    () = collector.drain(&mut output), if !drained => drained = true,
                }
            }
        };
        if run.role.stays() && ending.succeeded() {
            tokio::spawn(keep_reading(keeper, collector, output));
            return (Ok(Exited { code: 0, tail: String::new() }), false);
        }
        // A keeper without children ends by itself, which proves that nothing is left. One that stays for the
        // processes of a failed `start` only has to deliver the last output.
        let wait = if run.role.stays() { LAST_OUTPUT } else { self.kill_within / 2 };
        let ended = matches!(ending, Ending::Reported(_)) && {
            let ended = async {
                collector.drain(&mut output).await;
                keeper.ended().await
            };
            matches!(timeout(wait, ended).await, Ok(Ok(())))
        };
        let tail = collector.finish();
        // The report is complete, so the keeper's exit status is not needed.
        tokio::spawn(keeper.reap_when_ended());
        (ending.judge(tail), !ended)
    }
}

/// Keeps reading the output while any started process is left.
async fn keep_reading(keeper: Running, collector: Output, mut output: pipe::Receiver) {
    collector.follow(&mut output).await;
    keeper.reap_when_ended().await;
}

async fn read_report(from: pipe::Receiver) -> Ending {
    let mut line = Vec::new();
    let mut from = BufReader::new(from).take(REPORT_BYTES_MAX);
    if from.read_until(b'\n', &mut line).await.is_err() {
        return Ending::Died;
    }
    Fate::parse(&String::from_utf8_lossy(&line)).map_or(Ending::Died, Ending::Reported)
}

/// Whether `run` is a level that another site may be counting on to end in time, or one of the daemon's own
/// helpers for a level.
fn is_urgent(run: &Run) -> bool {
    run.role.of_plan() && (run.command[0] == OWN_PROGRAM || !run.environment.reason.is_voluntary())
}

fn environment(run: &Run) -> BTreeMap<String, String> {
    let mut env = base_environment();
    env.extend(run.input.variables().clone());
    env.extend(variables(&run.resource, run.token, &run.environment));
    if let Some(predecessor) = &run.environment.predecessor {
        env.insert("SITEGATE_PREVIOUS".to_owned(), predecessor.site.clone());
        env.insert("SITEGATE_PROOF".to_owned(), predecessor.proof.clone());
    }
    if matches!(run.role, Role::Check(_)) && run.token == Token(0) {
        env.insert("SITEGATE_TOKEN".to_owned(), String::new());
    }
    env
}

/// The environment of every program (docs/fencing.md, "Hooks").
pub(crate) fn variables(resource: &Name, token: Token, environment: &Environment) -> [(String, String); 5] {
    [
        ("SITEGATE_TICKET", resource.to_string()),
        ("SITEGATE_TOKEN", token.to_string()),
        ("SITEGATE_SITE", environment.site.as_ref().map(ToString::to_string).unwrap_or_default()),
        ("SITEGATE_REASON", environment.reason.to_string()),
        ("SITEGATE_DEADLINE", uptime_seconds(environment.deadline.boot.0)),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}

/// The deadline of a program that may take `within` from now on.
#[must_use]
pub fn limit_from(now: wire::Now, within: Duration) -> Deadline {
    now.after(Span::from_nanos(duration_ns(within)))
}
