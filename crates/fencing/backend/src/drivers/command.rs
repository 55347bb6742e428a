//! The back end `command`: programs, which have succeeded if they exit with 0.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use sitegate_fence_client::status::Found;
use sitegate_host::diagnostic::Spanned;
use sitegate_host::spawn::inspect;
use tokio::time::timeout;

use crate::program::Exited;
use crate::{
    Attempt, Backend, BackendError, BoxFuture, Descriptor, Health, HookSyntax, Keys, Machine, Outcome,
    Presence, Reach, Reported, Settings, Verb, off_loop,
};

/// The program of a hook or level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Command {
    /// Absolute path and arguments; at least the path.
    pub command: Vec<String>,
    /// The program that checks whether it would work, and fences nothing.
    pub check: Option<Vec<String>>,
    /// The user that both run as, unless that is the daemon's own.
    pub user: Option<String>,
    /// The PID file of a running process tree that `start` hands to the containment before it runs the
    /// program.
    pub adopt: Option<PathBuf>,
}

impl Settings for Command {
    const DESCRIPTOR: Descriptor = Descriptor {
        hook: Some(HookSyntax { key: "command", example: "[\"/path\", …]" }),
        hook_keys: &["user", "adopt"],
        public_keys: "user adopt",
        reach: Reach::Contained,
        ..Descriptor::new("command", &["command", "check", "user"])
    };

    fn level(keys: &mut Keys<'_>, within: Option<Duration>) -> Result<(Self, Duration), Reported> {
        let (Some(command), Some(within)) = (keys.get("command")?, within) else {
            let hint = "write { driver = \"command\", command = [\"/path\", …], within = \"8s\" }";
            return Err(keys.refuse("driver \"command\" needs `command` and `within`", hint));
        };
        let check = keys.get("check")?.map(|check| checked(check, keys)).transpose();
        let user = user(keys);
        Ok((Self { command: checked(command, keys)?, check: check?, user: user?, adopt: None }, within))
    }

    fn hook(keys: &mut Keys<'_>) -> Result<Self, Reported> {
        let user = user(keys);
        let adopt = keys.path("adopt");
        if matches!(adopt, Ok(Some(_))) && keys.verb() != Verb::Start {
            keys.problem(keys.span("adopt"), "only `start` can adopt a process", "move `adopt` to `start`");
        }
        Ok(Self {
            command: checked(keys.require("command")?, keys)?,
            check: None,
            user: user?,
            adopt: adopt?,
        })
    }

    /// Only the program, because arguments may hold passwords.
    fn subject(&self) -> String {
        self.command[0].clone()
    }

    fn programs(&self) -> Vec<PathBuf> {
        [&self.command].into_iter().chain(&self.check).map(|command| PathBuf::from(&command[0])).collect()
    }

    fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    fn programs_at_once(&self) -> usize {
        1
    }
}

impl Command {
    /// `attempt`, for a program that runs as the configured user.
    fn as_user(&self, attempt: Attempt) -> Attempt {
        Attempt { user: self.user.clone(), ..attempt }
    }

    fn exit(&self, attempt: Attempt) -> impl Future<Output = Result<Exited, BackendError>> + use<> {
        self.as_user(attempt).exit(self.command.clone(), self.subject())
    }

    fn succeed(&self, attempt: Attempt) -> impl Future<Output = Result<Exited, BackendError>> + use<> {
        self.as_user(attempt).succeed(self.command.clone(), self.subject())
    }
}

pub(super) fn user(keys: &mut Keys<'_>) -> Result<Option<String>, Reported> {
    match keys.get::<String>("user")? {
        Some(user) if user.get_ref().is_empty() || user.get_ref().contains(char::is_control) => Err(keys
            .problem(user.span(), "invalid user name", "write a name or an id, as in user = \"postgres\"")),
        user => Ok(user.map(Spanned::into_inner)),
    }
}

/// A command that begins with an absolute path.
pub(crate) fn checked(command: Spanned<Vec<String>>, keys: &mut Keys<'_>) -> Result<Vec<String>, Reported> {
    let at = command.span();
    let command = command.into_inner();
    let Some(program) = command.first() else {
        return Err(keys.problem(
            at,
            "the command is empty",
            "write [\"/path/to/program\", \"argument\", …]",
        ));
    };
    if !program.starts_with('/') {
        // Whatever follows a space was meant as arguments, which may be passwords.
        let cause = format!("\"{}\" is not an absolute path", program.split(' ').next().unwrap_or_default());
        keys.problem(
            at.clone(),
            cause,
            "use the program's full path: commands run without a shell or PATH lookup",
        );
    }
    if command.iter().any(|argument| argument.contains('\0')) {
        keys.problem(at, "the command contains a NUL character", "remove it");
    }
    Ok(command)
}

/// Runs the programs.
#[derive(Debug)]
pub struct CommandBackend;

impl Backend for CommandBackend {
    type Settings = Command;

    fn start(&self, hook: &Command, mut attempt: Attempt) -> Outcome<()> {
        let hook = hook.clone();
        Box::pin(async move {
            if let Some(pid_file) = &hook.adopt {
                let began = Instant::now();
                attempt.adopt(pid_file).await?;
                attempt.within = attempt.within.saturating_sub(began.elapsed());
            }
            hook.succeed(attempt).await.map(drop)
        })
    }

    fn stop(&self, hook: &Command, attempt: Attempt) -> Outcome<()> {
        // The same code serves all hooks: the command and the attempt's role make the difference.
        self.start(hook, attempt)
    }

    fn status(&self, hook: &Command, attempt: Attempt) -> Outcome<Presence> {
        let run = hook.exit(attempt);
        Box::pin(async { run.await?.try_into() })
    }

    fn monitor(&self, hook: &Command, attempt: Attempt) -> Outcome<Health> {
        let program = hook.subject();
        let run = hook.exit(attempt);
        Box::pin(async move {
            let exited = run.await?;
            Ok(match exited.clone().try_into()? {
                Presence::Running => Health::Up,
                Presence::Stopped => Health::Down(format!("{program} {exited}")),
            })
        })
    }

    fn fence(&self, level: &Command, attempt: Attempt, _machine: &mut dyn Machine) -> Outcome<String> {
        let proof = format!("{} exited with 0", level.subject());
        let run = level.succeed(attempt);
        Box::pin(async { run.await.map(|_| proof) })
    }

    fn test(&self, level: &Command, attempt: Attempt) -> BoxFuture<Found> {
        let program = level.subject();
        let check = level.check.clone();
        let attempt = level.as_user(attempt);
        Box::pin(async move {
            let Some(check) = check else {
                let what =
                    format!("{program} is executable, but was not run: give the level a `check` to test it");
                let looking = off_loop("inspect", move || inspect(program.as_ref()));
                return match timeout(attempt.within, looking).await {
                    Ok(Ok(Ok(()))) => Found::Untested { what },
                    Ok(Ok(Err(error))) => Found::Failed { why: error.to_string() },
                    Ok(Err(error)) => Found::Failed { why: format!("cannot look for the program: {error}") },
                    Err(_) => Found::Failed { why: "the program's file system hangs".to_owned() },
                };
            };
            match attempt.succeed(check.clone(), check[0].clone()).await {
                Ok(_) => Found::Ready { what: format!("{} exited with 0", check[0]) },
                Err(why) => Found::Failed { why: format!("{} {why}", check[0]) },
            }
        })
    }
}
