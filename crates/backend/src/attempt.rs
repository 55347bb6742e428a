//! What the daemon hands to a back end for one operation.

use std::sync::Arc;
use std::time::Duration;

use sitegate_fence_client::wire::{Name, Token};
use tokio::sync::oneshot;

use crate::error::BackendError;
use crate::program::{Environment, Exited, Input, Role, Run, Runner};

/// One run of a hook, a level, or a level's test.
#[derive(Debug)]
pub struct Attempt {
    /// The resource.
    pub resource: Name,
    /// The token that it is started, monitored, stopped or fenced under; 0 for a status or a test.
    pub token: Token,
    /// A number that no other attempt has.
    pub run: u64,
    /// The role of its program, if it runs only one.
    pub role: Role,
    /// How long it may take.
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
    /// Runs a program to its end. The log calls it `shown`.
    pub async fn exit(self, command: Vec<String>, shown: String) -> Result<Exited, BackendError> {
        let Self { resource, token, role, within, environment, programs, cancel, .. } = self;
        let run = Run { resource, token, role, command, input: Input::default(), shown, within, environment };
        Ok(programs.run(run, cancel).await?)
    }

    /// Runs a program that has to exit with 0. The log calls it `shown`.
    pub async fn succeed(self, command: Vec<String>, shown: String) -> Result<Exited, BackendError> {
        let exited = self.exit(command, shown).await?;
        if exited.code == 0 { Ok(exited) } else { Err(BackendError::Exited(exited)) }
    }
}
