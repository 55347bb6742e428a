//! Runs the hooks of `member.toml`. The fence daemon launches them, like its own, because this daemon's
//! sandbox would break them.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use sitegate_config::Hook;
use sitegate_fence_client::site::{Check, Request};
use sitegate_fence_client::wire::Reason;
use sitegate_fence_client::{Client, ClientError};
use sitegate_host::clock::{boot_ns, duration_ns, uptime_seconds};
use sitegate_host::program::{Outcome, Program, Runner, programs};
use sitegate_host::spawn::base_environment;
use sitegate_protocol::{TicketName, Token};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tracing::warn;

/// The two ways to launch a hook.
#[derive(Clone, Debug)]
pub(super) struct Launchers {
    /// The fence daemon, while it is connected.
    pub(super) fenced: watch::Receiver<Option<Client>>,
    /// Runs hooks directly if the fence daemon refuses: it is of an older release, or does not find
    /// `member.toml`.
    pub(super) own: Runner,
}

/// A hook to run for a ticket.
#[derive(Clone, Debug)]
pub(super) struct Run {
    pub(super) ticket: TicketName,
    /// The lease's token; `None` before the ticket is acquired.
    pub(super) token: Option<Token>,
    pub(super) site: String,
    /// `before-acquire`, `check` or `in-sync`.
    pub(super) reason: &'static str,
    pub(super) hook: Hook,
}

impl Run {
    /// Runs the hook to its end or its limit, and returns why it has failed. The programs of a directory run
    /// in turn, until one fails.
    pub(super) async fn run(&self, launchers: &Launchers) -> Option<String> {
        let path = self.hook.command.first().map(PathBuf::from).unwrap_or_default();
        let began = Instant::now();
        let looked = spawn_blocking({
            let path = path.clone();
            move || programs(&path)
        });
        let mut programs = looked.await.unwrap_or_default().into_iter();
        // An empty directory is run itself, which fails with a clear error.
        let mut failure = self.launch(programs.next().unwrap_or(path), self.hook.within, launchers).await;
        while let (None, Some(program)) = (&failure, programs.next()) {
            failure = self.launch(program, self.hook.within.saturating_sub(began.elapsed()), launchers).await;
        }
        failure
    }

    /// Waits for the fence daemon if that is down: its absence is no evidence about the service.
    async fn launch(&self, program: PathBuf, within: Duration, launchers: &Launchers) -> Option<String> {
        static WARNED: Once = Once::new();
        let mut fenced = launchers.fenced.clone();
        loop {
            let client = fenced.borrow_and_update().clone();
            let result = match client {
                Some(client) => Pending::run(client, self.check(&program, within)).await,
                None => Err(ClientError::Closed),
            };
            match result {
                Ok(failure) => return failure,
                Err(ClientError::Closed) if fenced.changed().await.is_ok() => {}
                Err(why) => {
                    WARNED.call_once(|| warn!("checks run in the sandbox of sitegated, because sitegate-fenced refuses them: {why}"));
                    return failure(&launchers.own.run(&self.program(program, within)).await);
                }
            }
        }
    }

    fn check(&self, program: &std::path::Path, within: Duration) -> Check {
        static NUMBERS: AtomicU64 = AtomicU64::new(0);
        Check {
            number: NUMBERS.fetch_add(1, Ordering::Relaxed),
            resource: self.ticket.clone(),
            token: self.token.unwrap_or_default(),
            reason: Reason::new(self.reason).expect("words are a reason"),
            command: self.hook.command.clone(),
            program: program.to_string_lossy().into_owned(),
            user: self.hook.user.clone(),
            within_ms: duration_ns(within) / 1_000_000,
        }
    }

    fn program(&self, path: PathBuf, within: Duration) -> Program {
        let mut env = base_environment();
        let mut set = |name: &str, value: String| env.insert(name.to_owned(), value);
        set("SITEGATE_TICKET", self.ticket.to_string());
        // Programs that were written for booth expect this variable.
        set("BOOTH_TICKET", self.ticket.to_string());
        set("SITEGATE_TOKEN", self.token.map(|token| token.to_string()).unwrap_or_default());
        set("SITEGATE_SITE", self.site.clone());
        set("SITEGATE_REASON", self.reason.to_owned());
        set("SITEGATE_DEADLINE", deadline(within));
        Program {
            ticket: self.ticket.to_string(),
            path,
            arguments: self.hook.command.iter().skip(1).map(OsString::from).collect(),
            env,
            user: self.hook.user.clone(),
            within,
        }
    }
}

/// The boot-clock time at which a hook that may take `within` from now is killed.
fn deadline(within: Duration) -> String {
    uptime_seconds(boot_ns().saturating_add(duration_ns(within)))
}

/// A check at the fence daemon, which is cancelled when this is dropped.
struct Pending(Option<(Client, u64)>);

impl Pending {
    async fn run(client: Client, check: Check) -> Result<Option<String>, ClientError> {
        let mut pending = Self(Some((client.clone(), check.number)));
        let result = client.run(Request::RunCheck(check)).await;
        pending.0.take();
        result
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some((client, number)) = self.0.take() {
            drop(client.run(Request::CancelCheck { number }));
        }
    }
}

/// Why a hook has failed, in one line.
fn failure(outcome: &Outcome) -> Option<String> {
    let tail = outcome.tail.lines().rev().map(str::trim).find(|line| !line.is_empty());
    let output = tail.map(|line| format!("; output: {line}")).unwrap_or_default();
    (!outcome.succeeded()).then(|| format!("{}{output}", outcome.ended))
}
