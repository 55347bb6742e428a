//! The inputs that the daemon gives a back end for one operation.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::wire::{Name, Token};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::error::BackendError;
use crate::program::{AdoptError, BoxFuture, Environment, Exited, Input, Role, Run, Runner};

/// One run of a hook, a level, or a level's test.
#[derive(Debug)]
pub struct Attempt {
    /// The resource.
    pub resource: Name,
    /// The token that it is started, monitored, stopped or fenced under; 0 for a status or a test.
    pub token: Token,
    /// A number that no other attempt has.
    pub run: u64,
    /// The role of the attempt's program, if it runs only one.
    pub role: Role,
    /// The name or id of the user that its program runs as; `None` for the daemon's own. A back end sets
    /// this.
    pub user: Option<String>,
    /// Whether the same operation goes on with another hook or level of this back end, which cleans up for
    /// the whole resource.
    pub more_follow: bool,
    /// The attempt's time limit.
    pub within: Duration,
    /// The site, the reason and the deadline.
    pub environment: Environment,
    /// In a test: whether this resource is armed here.
    pub is_armed: bool,
    /// In a test: whether any resource is armed or being fenced here.
    pub host_is_armed: bool,
    /// Runs programs in the daemon's containment.
    pub programs: Arc<dyn Runner>,
    /// Sent or dropped when the daemon gives the attempt up, at the latest when a level's time is over.
    pub cancel: oneshot::Receiver<()>,
}

impl Attempt {
    /// In `start`: hands a running process tree to the containment, as [`Runner::adopt`] describes. Call it
    /// before the tree is allowed to do what the ticket gates.
    pub fn adopt(&self, pid_file: &Path) -> BoxFuture<Result<usize, AdoptError>> {
        let adopting = self.programs.adopt(self.resource.clone(), self.token, pid_file.to_path_buf());
        let within = self.within;
        let late = |_| Err(AdoptError::Unfinished(io::ErrorKind::TimedOut.into()));
        Box::pin(async move { timeout(within, adopting).await.unwrap_or_else(late) })
    }

    /// Runs a program to its end. The log calls it `shown`.
    pub async fn exit(self, command: Vec<String>, shown: String) -> Result<Exited, BackendError> {
        let Self { resource, token, role, user, within, environment, programs, cancel, .. } = self;
        let run =
            Run { resource, token, role, command, user, input: Input::default(), shown, within, environment };
        Ok(programs.run(run, cancel).await?)
    }

    /// Runs a program that has to exit with 0. The log calls it `shown`.
    pub async fn succeed(self, command: Vec<String>, shown: String) -> Result<Exited, BackendError> {
        let exited = self.exit(command, shown).await?;
        if exited.code == 0 { Ok(exited) } else { Err(BackendError::Exited(exited)) }
    }
}
