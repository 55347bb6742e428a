//! The back end for systemd units that run only with a ticket (docs/fencing.md, "systemd units").
//!
//! All calls to systemd run in a helper process, `sitegate-fenced systemd …`, which is started and killed
//! like any hook. So neither a hanging bus nor the D-Bus library can affect the loop that fences.
//!
//! `members.rs` finds the units that belong to a ticket, and `manager.rs` is the D-Bus client. `stop.rs`,
//! `start.rs` and `inspect.rs` are the operations. `teardown.rs`, `ledger.rs` and `defects.rs` decide whether
//! units that are down are proven stopped, and `skipped.rs` runs the stop commands that systemd has skipped.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

mod call;
mod check;
mod crashes;
mod defects;
pub mod drop_in;
mod error;
mod exiting;
mod facts;
mod first_kill;
mod groups;
mod health;
pub mod host;
mod inspect;
mod ledger;
mod manager;
mod members;
mod needs;
mod properties;
mod shutdown;
mod signals;
mod skipped;
mod start;
mod stop;
mod surroundings;
mod teardown;
mod ticket;
mod version;

use call::Call;
pub use call::SUBCOMMAND;
pub use check::slow_stop;
pub(super) use check::{members as members_of, risks};
pub(crate) use facts::of as facts_of;
use sitegate_backend::drivers::systemd::Systemd;
use sitegate_backend::program::Exited;
use sitegate_backend::{
    Attempt, Backend, BackendError, BoxFuture, CHANGING, CheckContext, ENDED, FRAGILE, Facts, Health,
    Machine, NOT_RUNNING, Outcome, Presence, Review, UNPROVEN, Usage, Verb, report_by, tested,
};
use sitegate_fence_client::status::Found;
use sitegate_host::modes::{PUBLIC_DIRECTORY, PUBLIC_FILE, correct_directory};

use crate::facts::Question;
use crate::helper::exit_with;

pub(super) struct SystemdBackend;

impl Backend for SystemdBackend {
    type Settings = Systemd;

    fn start(&self, hook: &Systemd, attempt: Attempt) -> Outcome<()> {
        let done = succeed(Verb::Start, hook, attempt);
        Box::pin(async { done.await.map(drop) })
    }

    fn facts(&self, hook: &Systemd, attempt: Attempt) -> Outcome<Facts> {
        Question::Unit { resource: attempt.resource.clone(), unit: hook.unit.to_string() }.ask(attempt)
    }

    fn stop(&self, hook: &Systemd, attempt: Attempt) -> Outcome<()> {
        let done = succeed(Verb::Stop, hook, attempt);
        Box::pin(async { done.await.map(drop) })
    }

    fn status(&self, hook: &Systemd, attempt: Attempt) -> Outcome<Presence> {
        let call = Call::new(Verb::Status, &attempt.resource, hook, attempt.within);
        Box::pin(async move { attempt.exit(call.command(), call.shown()).await?.try_into() })
    }

    fn monitor(&self, hook: &Systemd, attempt: Attempt) -> Outcome<Health> {
        let call = Call::new(Verb::Monitor, &attempt.resource, hook, attempt.within);
        Box::pin(async move { attempt.exit(call.command(), call.shown()).await?.try_into() })
    }

    fn fence(&self, level: &Systemd, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let done = succeed(Verb::Fence, level, attempt);
        Box::pin(async { Ok(done.await?.tail) })
    }

    fn test(&self, level: &Systemd, attempt: Attempt) -> BoxFuture<Found> {
        let done = succeed(Verb::Test, level, attempt);
        Box::pin(async { tested(done.await) })
    }

    fn review(&self, level: &Systemd, attempt: Attempt) -> BoxFuture<Review> {
        let call =
            Call { is_regular: true, ..Call::new(Verb::Test, &attempt.resource, level, attempt.within) };
        let done = attempt.succeed(call.command(), call.shown());
        Box::pin(async {
            match done.await {
                Err(BackendError::Exited(exited)) if exited.code == i32::from(FRAGILE) => {
                    Review { fragile: Some(exited.tail), ..Found::Ready { what: String::new() }.into() }
                }
                done => tested(done).into(),
            }
        })
    }

    fn warnings(&self, usages: &[Usage<'_, Systemd>], _context: CheckContext<'_>) -> Vec<String> {
        check::warnings(usages)
    }

    /// An earlier release created these files under its umask.
    fn prepare(&self) {
        correct_directory(Path::new(ticket::DIRECTORY), PUBLIC_DIRECTORY, PUBLIC_FILE);
    }
}

/// Runs the helper process that talks to systemd. That process calls [`run`].
fn succeed(
    verb: Verb,
    settings: &Systemd,
    attempt: Attempt,
) -> impl Future<Output = Result<Exited, BackendError>> + use<> {
    let call = Call {
        is_partial: attempt.more_follow,
        ..Call::new(verb, &attempt.resource, settings, attempt.within)
    };
    attempt.succeed(call.command(), call.shown())
}

/// Carries out the `Call` in the arguments after the subcommand. Prints the result or the cause of the
/// failure in one line.
pub fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let Some(call) = Call::from_arguments(arguments) else {
        eprintln!("sitegate-fenced systemd: this subcommand is for internal use");
        return ExitCode::from(2);
    };
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            println!("cannot create the async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    let tickets = Path::new(ticket::DIRECTORY);
    let until = report_by(call.within);
    let done = runtime.block_on(async {
        match call.verb {
            Verb::Start => start::start(&call, tickets, until).await,
            Verb::Stop => stop::stop(&call, tickets, until).await,
            Verb::Fence => stop::fence(&call, tickets, until).await,
            Verb::Test => match inspect::test(&call, tickets, until).await {
                Ok(Review { fragile: Some(why), .. }) if call.is_regular => {
                    return Err(exit_with(&why, FRAGILE));
                }
                Ok(Review { found, .. }) => match found {
                    Found::Ready { what } => Ok(what),
                    Found::Untested { what } => return Err(exit_with(&what, UNPROVEN)),
                    Found::Failed { why } => return Err(exit_with(&why, 1)),
                },
                Err(why) => Err(why),
            },
            Verb::Monitor => match health::health(&call, tickets, until).await {
                Ok(Health::Up) => Ok("up".to_owned()),
                Ok(Health::Down(why)) => return Err(exit_with(&why, NOT_RUNNING)),
                Ok(Health::Ended(why) | Health::Crashed(why)) => return Err(exit_with(&why, ENDED)),
                Ok(Health::Changing(why)) => return Err(exit_with(&why, CHANGING)),
                Err(why) => Err(why),
            },
            Verb::Status => match inspect::running(&call, tickets, until).await {
                Ok(None) => return Err(ExitCode::from(NOT_RUNNING)),
                Ok(Some(what)) => Ok(what),
                Err(why) => Err(why),
            },
        }
        .map_err(|why| exit_with(&why.to_string(), 1))
    });
    done.map_or_else(|code| code, |what| exit_with(&what, 0))
}
