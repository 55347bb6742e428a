//! What a driver does for a level, and what it is handed for that.

use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use sitegate_fence_client::status::Found;
use sitegate_fence_client::wire::{Name, Token};
use tokio::sync::oneshot;

use crate::pacemaker::Cluster;
use crate::programs::{Environment, Exited, Input, Programs, Role, Run};
use crate::reboot::Restarter;
use crate::records::Records;
use crate::watchdog::Guard;

/// What runs a level of a plan.
pub(crate) trait Driver: Send + Sync {
    /// Whether it restarts this machine. Such a level cannot fail, as far as anything cannot, and has succeeded once the machine has
    /// restarted: it is not run again then.
    fn restarts_machine(&self) -> bool {
        false
    }

    /// The programs that have to be there. One that cannot be run is an error of the configuration.
    fn programs(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// The most programs that it runs at once: each needs file descriptors, which are seen to in advance.
    fn programs_at_once(&self) -> usize {
        1
    }

    /// Checks whether [`fence`](Self::fence) would work, without fencing anything. `armed`: something on this host is armed or being
    /// fenced.
    fn test(&self, attempt: Attempt, armed: bool) -> BoxFuture<'_, Found>;

    /// Fences. What comes back is for the receipt, a sentence that says what proves it; or why it failed. The call itself is made in
    /// the daemon's loop and must not block; what takes time belongs into the future. That has to end soon after
    /// [`Attempt::cancel`], which comes at the latest when the level's time is over.
    fn fence(&self, attempt: Attempt, host: Host<'_>) -> BoxFuture<'static, Result<String, String>>;
}

/// Work that a driver has begun.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// One run of a level, or of its test.
#[derive(Debug)]
pub(crate) struct Attempt {
    /// What is fenced.
    pub(crate) resource: Name,
    /// The token that is fenced; 0 in a test.
    pub(crate) token: Token,
    /// Whether this resource is armed here. It is not while it is being fenced.
    pub(crate) is_armed: bool,
    /// A number that no other attempt has.
    pub(crate) run: u64,
    /// What a program is run as, if there is only one.
    pub(crate) role: Role,
    /// How long it may take.
    pub(crate) within: Duration,
    /// What programs find in their environment.
    pub(crate) environment: Environment,
    pub(crate) programs: Programs,
    pub(crate) cluster: Cluster,
    /// Sent or dropped when the attempt is given up.
    pub(crate) cancel: oneshot::Receiver<()>,
}

/// What a level may need of this host beside programs.
#[derive(Debug)]
pub(crate) struct Host<'a> {
    pub(crate) records: &'a Records,
    pub(crate) restarter: &'a Restarter,
    pub(crate) watchdog: &'a mut Guard,
}

impl Attempt {
    /// Runs a program, which has to exit with 0. The log calls it `shown`.
    pub(crate) async fn run(self, command: Vec<String>, shown: String) -> Result<Exited, String> {
        let Self { resource, token, role, within, environment, programs, cancel, .. } = self;
        let run = Run { resource, token, role, command, input: Input::default(), shown, within, environment };
        let exited = programs.exit(&run, cancel).await?;
        if exited.code == 0 { Ok(exited) } else { Err(exited.to_string()) }
    }
}

/// What a test has found out: what fencing would do, or why it would fail.
pub(crate) fn found(tested: Result<String, String>) -> Found {
    tested.map_or_else(failed, |what| Found::Ready { what })
}

/// A test that has found out that fencing would fail.
pub(crate) fn failed(why: impl fmt::Display) -> Found {
    Found::Failed { why: why.to_string() }
}
