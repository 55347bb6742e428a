//! The back end `compose`: a project of Docker Compose (docs/containers.md).
//!
//! Every container mounts a file in /run, the *pass*, which exists only from the start to the fence. Without it
//! Docker starts none of them, whoever asks. `project.rs` writes the override file with that mount,
//! `containers.rs` finds the containers, `health.rs` judges them, and `verbs.rs` has the operations, which run in a helper process.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use sitegate_backend::drivers::compose::Compose;
use sitegate_backend::program::{Exited, OWN_PROGRAM};
use sitegate_backend::{
    Attempt, Backend, BoxFuture, CHANGING, CheckContext, Facts, Health, Machine, NOT_RUNNING, Outcome,
    Presence, UNPROVEN, Usage, Verb, report_by, tested,
};
use sitegate_fence_client::status::Found;

use crate::facts::Question;
use crate::helper::exit_with;

mod containers;
mod docker;
mod drift;
mod engine;
mod events;
mod exiting;
pub(crate) mod facts;
mod health;
pub mod host;
mod model;
mod needs;
mod project;
pub mod relocated;
mod verbs;
mod visitors;
mod volumes;

use docker::Docker;
use project::Project;

/// The hidden subcommand.
pub const SUBCOMMAND: &str = "compose";

pub(super) struct ComposeBackend;

impl Backend for ComposeBackend {
    type Settings = Compose;

    fn start(&self, hook: &Compose, attempt: Attempt) -> Outcome<()> {
        let done = succeed(Verb::Start, hook, attempt);
        Box::pin(async { done.await.map(drop) })
    }

    fn stop(&self, hook: &Compose, attempt: Attempt) -> Outcome<()> {
        let done = succeed(Verb::Stop, hook, attempt);
        Box::pin(async { done.await.map(drop) })
    }

    fn status(&self, hook: &Compose, attempt: Attempt) -> Outcome<Presence> {
        let (command, shown) = call(Verb::Status, hook, attempt.within);
        Box::pin(async { attempt.exit(command, shown).await?.try_into() })
    }

    fn monitor(&self, hook: &Compose, attempt: Attempt) -> Outcome<Health> {
        let (command, shown) = call(Verb::Monitor, hook, attempt.within);
        Box::pin(async { attempt.exit(command, shown).await?.try_into() })
    }

    fn fence(&self, level: &Compose, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let done = succeed(Verb::Fence, level, attempt);
        Box::pin(async { Ok(done.await?.tail) })
    }

    fn test(&self, level: &Compose, attempt: Attempt) -> BoxFuture<Found> {
        let done = succeed(Verb::Test, level, attempt);
        Box::pin(async { tested(done.await) })
    }

    fn facts(&self, hook: &Compose, attempt: Attempt) -> Outcome<Facts> {
        Question::Project(hook.file.clone()).ask(attempt)
    }

    fn warnings(&self, usages: &[Usage<'_, Compose>], _context: CheckContext<'_>) -> Vec<String> {
        let levels = usages.iter().filter(|usage| usage.level_within.is_some());
        let warning = |usage: &Usage<'_, Compose>| {
            Some(format!(
                "resource {}: {}",
                usage.resource,
                Project::at(&usage.settings.file).why_plain_deploy_is_unsafe()?
            ))
        };
        levels.filter_map(warning).collect()
    }
}

/// The helper's command line, and its name in the log.
fn call(verb: Verb, Compose { file }: &Compose, within: Duration) -> (Vec<String>, String) {
    let file = file.display().to_string();
    let command =
        [OWN_PROGRAM, SUBCOMMAND, verb.name(), &file, &within.as_millis().to_string()].map(str::to_owned);
    (command.to_vec(), format!("{SUBCOMMAND} {verb} {file}"))
}

fn succeed(verb: Verb, settings: &Compose, attempt: Attempt) -> Outcome<Exited> {
    let (command, shown) = call(verb, settings, attempt.within);
    Box::pin(attempt.succeed(command, shown))
}

/// Carries out the verb, the file and the limit that `arguments` give, and prints the result in one line.
pub fn run(arguments: impl Iterator<Item = OsString>) -> ExitCode {
    let arguments = Vec::from_iter(arguments.filter_map(|word| word.into_string().ok()));
    let read = || {
        let [verb, file, within_ms] = &arguments[..] else { return None };
        let verb = Verb::ALL.into_iter().find(|known| known.name() == verb)?;
        Some((verb, Project::at(file.as_ref()), Duration::from_millis(within_ms.parse().ok()?)))
    };
    let Some((verb, project, within)) = read() else {
        return exit_with("this subcommand is for internal use", 2);
    };
    let docker = Docker { until: report_by(within).into_std() };
    let done = match verb {
        Verb::Start => verbs::start(docker, &project).map(|what| (what, 0)),
        Verb::Stop => verbs::stop(docker, &project).map(|what| (what, 0)),
        Verb::Fence => verbs::fence(docker, &project).map(|what| (what, 0)),
        Verb::Status => verbs::running(docker, &project)
            .map(|what| what.map_or(("no container runs".to_owned(), NOT_RUNNING), |what| (what, 0))),
        Verb::Monitor => verbs::monitor(docker, &project).map(|health| match health {
            Health::Up => ("up".to_owned(), 0),
            Health::Changing(why) => (why, CHANGING),
            Health::Down(why) | Health::Ended(why) | Health::Crashed(why) => (why, NOT_RUNNING),
        }),
        Verb::Test => verbs::test(docker, &project).map(|gap| {
            gap.map_or_else(|| ("would kill the project's containers".to_owned(), 0), |why| (why, UNPROVEN))
        }),
    };
    let (line, code) = done.unwrap_or_else(|error| {
        // A fence has removed the pass, so Docker starts nothing when it is restarted.
        let code = match verb {
            Verb::Status | Verb::Monitor => NOT_RUNNING,
            Verb::Stop | Verb::Fence => 0,
            Verb::Start | Verb::Test => 1,
        };
        if code != 1 && engine::is_gone(&error) {
            ("Docker does not run, and no process of a container is left".to_owned(), code)
        } else {
            (error.to_string(), 1)
        }
    });
    exit_with(&line, code)
}
