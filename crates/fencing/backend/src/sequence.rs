//! Several hooks or levels that act as one, for a ticket that gates several things.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::{Name, Span};
use sitegate_host::clock::duration_ns;
use tokio::sync::oneshot;

use crate::attempt::Attempt;
use crate::backend::{Backend, Health, Outcome, Presence};
use crate::driver::Driver;
use crate::error::BackendError;
use crate::keys::{Keys, Reported};
use crate::leases;
use crate::machine::{Machine, RebootMethod};
use crate::program::{Abort, BoxFuture, ProgramError, Role};
use crate::settings::{Descriptor, Reach, Settings};

/// The most steps of a resource, and the most parts of a level. Each running step costs a process and three
/// file descriptors.
pub const STEPS_MAX: usize = 16;

/// A hook or level with its time limit. It may consist of several, which run one after the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The driver that carries the step out.
    pub driver: Driver,
    /// The step's time limit.
    pub within: Duration,
}

impl Step {
    /// One step that runs `steps` in order, within the sum of their limits; `None` if there are none.
    ///
    /// A start ends at the first failure. A stop or a fence tries every step, and succeeds only if all do.
    #[must_use]
    pub fn sequence(mut steps: Vec<Self>) -> Option<Self> {
        if steps.len() <= 1 {
            return steps.pop();
        }
        let within = steps.iter().map(|step| step.within).sum();
        Some(Self { driver: Driver::new(Arc::new(Sequencer), Sequence(steps)), within })
    }

    /// The single hooks or levels that it consists of, in the order in which they run.
    #[must_use]
    pub fn parts(&self) -> &[Self] {
        self.driver.settings::<Sequence>().map_or(std::slice::from_ref(self), |sequence| &sequence.0)
    }

    /// The names of the step's back ends, as in `systemd+command`.
    #[must_use]
    pub fn name(&self) -> String {
        self.parts().iter().map(|part| part.driver.descriptor().name).collect::<Vec<_>>().join("+")
    }

    /// The driver that a hook runs with, given the single levels of the plan in force.
    #[must_use]
    pub fn with_levels<'a>(&self, levels: impl Iterator<Item = &'a Driver>) -> Driver {
        let levels = Vec::from_iter(levels);
        let bound =
            |part: &Self| Self { driver: part.driver.with_levels(&mut levels.iter().copied()), ..*part };
        Self::sequence(self.parts().iter().map(bound).collect()).expect("a step has a part").driver
    }

    /// Whether the step only directs clients to the resource.
    #[must_use]
    pub fn is_announcement(&self) -> bool {
        self.driver.descriptor().reach == Reach::Announcement
    }
}

#[derive(Clone, Debug, PartialEq)]
struct Sequence(Vec<Step>);

impl Settings for Sequence {
    const DESCRIPTOR: Descriptor = Descriptor::new("sequence", &[]);

    fn level(keys: &mut Keys<'_>, _within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        Err(keys.refuse("a sequence is no driver", "write the levels as a list"))
    }

    fn subject(&self) -> String {
        self.0.iter().map(|step| step.driver.subject()).collect::<Vec<_>>().join(", then ")
    }

    fn programs_at_once(&self) -> usize {
        self.0.iter().map(|step| step.driver.programs_at_once()).max().unwrap_or_default()
    }
}

struct Sequencer;

impl Backend for Sequencer {
    type Settings = Sequence;

    fn start(&self, hook: &Sequence, attempt: Attempt) -> Outcome<()> {
        let mut walk = Walk::new(hook, attempt);
        Box::pin(async move {
            while let Some((step, result)) = walk.next(|driver, attempt| driver.start(attempt)).await {
                // The daemon repeats an announcement after the start, and reports its failure then.
                if !step.is_announcement() {
                    result?;
                }
            }
            walk.finish()
        })
    }

    fn catch_up(&self, hook: &Sequence, attempt: Attempt) -> Outcome<()> {
        let all = Walk::new(hook, attempt).all(|driver, attempt| driver.catch_up(attempt));
        Box::pin(async { all.await.map(drop) })
    }

    fn stop(&self, hook: &Sequence, attempt: Attempt) -> Outcome<()> {
        let all = Walk::new(hook, attempt).all(|driver, attempt| driver.stop(attempt));
        Box::pin(async { all.await.map(drop) })
    }

    fn status(&self, hook: &Sequence, attempt: Attempt) -> Outcome<Presence> {
        let walk = Walk::new(hook, attempt);
        let is_running = |presence: &Presence| *presence == Presence::Running;
        Box::pin(async move {
            let found = walk.until(|driver, attempt| driver.status(attempt), is_running).await?;
            Ok(found.into_iter().find(is_running).unwrap_or(Presence::Stopped))
        })
    }

    fn monitor(&self, hook: &Sequence, attempt: Attempt) -> Outcome<Health> {
        let walk = Walk::new(hook, attempt);
        Box::pin(async move {
            let is_down =
                |health: &Health| matches!(health, Health::Down(_) | Health::Ended(_) | Health::Crashed(_));
            let found = walk.until(|driver, attempt| driver.monitor(attempt), is_down).await?;
            Ok(found.into_iter().rfind(|health| *health != Health::Up).unwrap_or(Health::Up))
        })
    }

    fn fence(&self, level: &Sequence, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let all = Walk::new(level, attempt).all(|driver, attempt| driver.fence(attempt, &mut NoMachine));
        Box::pin(async { Ok(all.await?.join("; ")) })
    }

    fn test(&self, level: &Sequence, attempt: Attempt) -> BoxFuture<Found> {
        let all = Walk::new(level, attempt).all(|driver, attempt| {
            let test = driver.test(attempt);
            Box::pin(async {
                match test.await {
                    Found::Ready { what } => Ok((true, what)),
                    Found::Untested { what } => Ok((false, what)),
                    Found::Failed { why } => Err(BackendError::other(why)),
                }
            })
        });
        Box::pin(async {
            match all.await.map(|found| found.into_iter().unzip::<_, _, Vec<bool>, Vec<String>>()) {
                Ok((ready, what)) if ready.contains(&false) => Found::Untested { what: what.join("; ") },
                Ok((_, what)) => Found::Ready { what: what.join("; ") },
                Err(why) => Found::Failed { why: why.to_string() },
            }
        })
    }
}

type Operation<T> = fn(&Driver, Attempt) -> Outcome<T>;

/// One attempt on its way through the steps.
struct Walk {
    steps: std::vec::IntoIter<Step>,
    number: u8,
    attempt: Attempt,
    began: Instant,
    is_cancelled: bool,
}

impl Walk {
    fn new(Sequence(steps): &Sequence, attempt: Attempt) -> Self {
        Self {
            steps: steps.clone().into_iter(),
            number: 0,
            attempt,
            began: Instant::now(),
            is_cancelled: false,
        }
    }

    /// Runs every step, and fails with the first error.
    async fn all<T>(self, operation: Operation<T>) -> Result<Vec<T>, BackendError> {
        self.until(operation, |_| false).await
    }

    /// Runs steps until a result `decides`. Without such a result, fails with the first error.
    async fn until<T>(
        mut self,
        operation: Operation<T>,
        decides: impl Fn(&T) -> bool,
    ) -> Result<Vec<T>, BackendError> {
        let mut results = Vec::new();
        let mut failure = None;
        while let Some((_, result)) = self.next(operation).await {
            match result {
                Ok(result) if decides(&result) => return Ok(vec![result]),
                Ok(result) => results.push(result),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or_else(|| self.finish().map(|()| results), Err)
    }

    /// Runs the next step to its end; `None` after the last step, or once the attempt is cancelled.
    async fn next<T>(&mut self, operation: Operation<T>) -> Option<(Step, Result<T, BackendError>)> {
        self.is_cancelled =
            self.is_cancelled || self.attempt.cancel.try_recv() != Err(oneshot::error::TryRecvError::Empty);
        if self.is_cancelled {
            return None;
        }
        let step = self.steps.next()?;
        let (attempt, cancel) = self.attempt_for(&step);
        let result = if attempt.within.is_zero() {
            Err(ProgramError::Aborted { how: Abort::Overrun(self.attempt.within), tail: String::new() }
                .into())
        } else {
            let mut running = pin!(operation(&step.driver, attempt));
            tokio::select! {
                result = &mut running => result,
                _ = &mut self.attempt.cancel => {
                    self.is_cancelled = true;
                    drop(cancel);
                    running.await
                }
            }
        };
        let named = |cause| BackendError::Step { subject: step.driver.subject(), cause: Box::new(cause) };
        let result = result.map_err(named);
        Some((step, result))
    }

    fn attempt_for(&mut self, step: &Step) -> (Attempt, oneshot::Sender<()>) {
        let whole = &self.attempt;
        let within = step.within.min(whole.within.saturating_sub(self.began.elapsed()));
        let mut environment = whole.environment.clone();
        if !whole.role.of_tenure() {
            environment.deadline = leases::now().after(Span::from_nanos(duration_ns(within)));
        }
        let role = match whole.role {
            Role::Start(_) if step.is_announcement() => Role::Announce,
            Role::Start(_) => Role::Start(self.number),
            role => role,
        };
        self.number += 1;
        let is_alike = |later: &Step| later.driver.descriptor() == step.driver.descriptor();
        let (sender, cancel) = oneshot::channel();
        let attempt = Attempt {
            resource: whole.resource.clone(),
            role,
            user: None,
            more_follow: self.steps.as_slice().iter().any(is_alike),
            within,
            environment,
            programs: Arc::clone(&whole.programs),
            cancel,
            ..*whole
        };
        (attempt, sender)
    }

    /// Fails if steps were left out.
    fn finish(&self) -> Result<(), BackendError> {
        if self.steps.as_slice().is_empty() { Ok(()) } else { Err(BackendError::Cancelled) }
    }
}

/// For levels that do not restart the machine, such as the parts of a list.
#[derive(Debug)]
pub struct NoMachine;

impl Machine for NoMachine {
    fn reboot(&self, _resource: &Name, _method: RebootMethod, _within: Duration) -> BoxFuture<BackendError> {
        Box::pin(async { BackendError::other("a part of a level cannot reboot") })
    }

    fn trip_watchdog(&mut self, _resource: Name) {}
}
