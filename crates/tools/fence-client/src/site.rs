//! Requests that only the site daemon makes. A fence daemon of 0.2.0 or earlier answers them with an error.

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::client::{Client, ClientError};
use crate::request::Reply;
use crate::wire::{Name, Reason, Token};

/// A request. Most are answered with [`Reply::Stopped`] once their programs have ended, and with why they have
/// failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Request {
    /// Runs a hook of `member.toml`. The answer is an error unless the file beside `fenced.toml` has that
    /// hook.
    RunCheck(Check),
    /// Kills the check with this number, if it still runs.
    CancelCheck {
        /// See [`Check::number`].
        number: u64,
    },
    /// Runs the plan of a stopped resource, short of the level that resets the host. The resource stays
    /// armed.
    TryPlan {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// Why the host must not be reset, as a clause for the finding.
        why: String,
    },
    /// Prepares a started resource for a hand-over, while it keeps running. A stop or a fence cancels that.
    CatchUp {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// The time limit in milliseconds.
        within_ms: u64,
    },
    /// Asks which resources have facts. The answer is an array of their names.
    ListFacts,
    /// Collects the facts by which the sites are compared. The answer is an object with those.
    Facts {
        /// The resource.
        resource: Name,
        /// The TCP ports on which the service listens at the holder.
        ports: std::collections::BTreeSet<u16>,
    },
    /// Asks the resource's cluster whether the standby's copy is current. The answer is an object with that.
    Replication {
        /// The resource.
        resource: Name,
    },
    /// Names the previous holder for the `start` hooks under this token.
    SetPredecessor {
        /// The resource.
        resource: Name,
        /// The token of the new lease.
        token: Token,
        /// The previous holder.
        predecessor: Predecessor,
    },
}

/// The site that held a ticket before this lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// `SITEGATE_PREVIOUS`: its name; empty before the first lease.
    pub site: String,
    /// `SITEGATE_PROOF`: why its resources count as stopped.
    pub proof: String,
}

/// One run of a hook of `member.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// Identifies this check among those of the client.
    pub number: u64,
    /// The ticket.
    pub resource: Name,
    /// The lease's token; 0 before the ticket is acquired.
    pub token: Token,
    /// `before-acquire`, `check` or `in-sync`.
    pub reason: Reason,
    /// The hook's `command`.
    pub command: Vec<String>,
    /// The program to run: the command's own, or a file in it if that is a directory.
    pub program: String,
    /// The hook's `user`.
    pub user: Option<String>,
    /// The time limit in milliseconds.
    pub within_ms: u64,
}

/// A request with its id, as it is sent.
#[derive(Debug, Serialize, Deserialize)]
pub struct Line {
    /// The request's ID, which the reply repeats.
    pub id: u64,
    /// The request.
    #[serde(flatten)]
    pub request: Request,
}

impl Client {
    /// Sends `request` at once. The result is why its programs have failed, if they have.
    pub fn run(&self, request: Request) -> impl Future<Output = Result<Option<String>, ClientError>> + use<> {
        let (sender, reply) = oneshot::channel();
        let line = |id| Ok(serde_json::to_string(&Line { id, request })? + "\n");
        self.send_line(line, move |reply| drop(sender.send(reply)));
        async {
            match reply.await.map_err(|_| ClientError::Closed)?? {
                Reply::Stopped { failed } => Ok(failed),
                _ => Err(ClientError::Unexpected),
            }
        }
    }
}
