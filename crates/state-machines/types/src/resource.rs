//! The states, events and refusals of resources, as the fence daemon sends them to its clients.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::name::{Name, Reason};
use crate::time::{Deadline, Now};
use crate::token::{Incarnation, Token};

/// The progress of the `start` and `stop` hooks of an armed resource.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Activity {
    /// Nothing was started under this lease.
    Idle,
    /// `start` is running.
    Starting,
    /// `start` has succeeded.
    Started,
    /// `stop` is running.
    Stopping,
    /// `stop` has succeeded.
    Stopped,
    /// `start` or `stop` has failed, for this reason.
    Failed(String),
    /// The fence daemon went down while `start` or `stop` was running, so the hook's result is unknown.
    Interrupted,
}

/// How it was proven that a resource no longer runs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Proof {
    /// The driver that succeeded and its report, for people.
    pub what: String,
    /// The time of the proof in milliseconds since 1970. It is only shown to people.
    pub unix_ms: u64,
}

/// The durable record that `resource` no longer runs at this site under any token up to `token`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Receipt {
    /// The resource.
    pub resource: Name,
    /// The largest token that the receipt covers. It covers all smaller tokens too.
    pub token: Token,
    /// Why the resource was fenced.
    pub reason: Reason,
    /// The level of the plan that succeeded, counted from 1. Null if the resource is `unfenced`, so that only
    /// its processes were killed.
    pub level: Option<u32>,
    /// The proof that the resource has stopped.
    pub proof: Proof,
    /// When the fence began.
    pub began: Now,
    /// When the proof was complete.
    pub ended: Now,
}

/// Why the fence daemon refused a request. A refused request has no effect, now or later.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "code", rename_all = "kebab-case")]
pub enum Refusal {
    /// `fenced.toml` has no such resource.
    #[error("no such resource: add [resource.NAME] to fenced.toml and reload sitegate-fenced")]
    UnknownResource,
    /// The resource is not armed.
    #[error("the resource is not armed")]
    NotArmed,
    /// The resource is armed with another token.
    #[error("the resource is armed with token {armed}")]
    ArmedOtherwise {
        /// The token that is armed.
        armed: Token,
    },
    /// The resource is being fenced. The requested token has either ended, or must wait for the fence.
    #[error("the resource is being fenced (token {fencing})")]
    BeingFenced {
        /// The token being fenced.
        fencing: Token,
    },
    /// There is a receipt for this token or a later one, so the lease has ended for good.
    #[error("the resource was fenced up to token {receipted}")]
    AlreadyFenced {
        /// The token of the last receipt.
        receipted: Token,
    },
    /// A newer incarnation of the client has sent a request for this lease.
    #[error("a newer instance of the client (incarnation {newest}) has taken over")]
    OlderIncarnation {
        /// The newest incarnation seen.
        newest: Incarnation,
    },
    /// The requested deadline has passed on at least one clock.
    #[error("the deadline has already passed")]
    DeadlinePast,
    /// `stop` is running. A request to join is also refused after `stop` has succeeded.
    #[error("the resource is being stopped")]
    Stopping,
    /// The configuration does not allow this user to make the request.
    #[error(
        "permission denied for user {uid}: add the user to the resource's `join` or to allow-uid in fenced.toml, and reload"
    )]
    NotAllowed {
        /// The user who made the request.
        uid: u32,
    },
    /// The fence daemon cannot write its state, and arms nothing until that is repaired.
    #[error("sitegate-fenced cannot write its state: {cause}")]
    StoreFailed {
        /// The failure, naming the file.
        cause: String,
    },
}

/// An event of a resource. It answers the requests that wait for it, and is pushed to the clients that watch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Notice {
    /// The arming is durable. From now on, the resource is fenced when its deadline passes.
    Armed {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// The deadline in force.
        deadline: Deadline,
    },
    /// The deadline has been extended.
    Extended {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// The deadline in force.
        deadline: Deadline,
    },
    /// `start` has ended.
    Started {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// Why `start` failed; null if it succeeded.
        failed: Option<String>,
    },
    /// `stop` has ended.
    Stopped {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
        /// Why `stop` failed; null if it succeeded.
        failed: Option<String>,
    },
    /// A fence has begun, which ends the lease.
    Fencing {
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// Why the resource is fenced.
        reason: Reason,
    },
    /// A level of the plan has failed or timed out. The next level is tried.
    LevelFailed {
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// The level, counted from 1.
        level: u32,
        /// Why the level failed.
        why: String,
    },
    /// All levels failed. The plan starts over after a pause.
    FenceFailed {
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// How many times the whole plan has failed so far.
        rounds: u32,
        /// Why the last level failed.
        why: String,
    },
    /// The resource no longer runs here, and its receipt is durable.
    Receipt(Receipt),
}

impl Notice {
    /// The resource that the notice is about.
    #[must_use]
    pub fn resource(&self) -> &Name {
        match self {
            Self::Armed { resource, .. }
            | Self::Extended { resource, .. }
            | Self::Started { resource, .. }
            | Self::Stopped { resource, .. }
            | Self::Fencing { resource, .. }
            | Self::LevelFailed { resource, .. }
            | Self::FenceFailed { resource, .. } => resource,
            Self::Receipt(receipt) => &receipt.resource,
        }
    }
}

/// The state of a resource in the fence daemon.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum State {
    /// The resource is not armed.
    Unarmed,
    /// The arming is being written to disk.
    Arming {
        /// The token being armed.
        token: Token,
    },
    /// The resource may run until its deadline.
    Armed {
        /// The armed token.
        token: Token,
        /// The newest incarnation of the client that has sent a request for this lease.
        incarnation: Incarnation,
        /// The deadline in force.
        deadline: Deadline,
        /// The progress of the `start` and `stop` hooks.
        activity: Activity,
    },
    /// The resource is being fenced.
    Fencing {
        /// The token being fenced.
        token: Token,
        /// Why the resource is fenced.
        reason: Reason,
        /// When the fence began.
        began: Now,
        /// How many times the whole plan has failed.
        rounds: u32,
        /// The current phase of the fence.
        phase: Phase,
    },
}

/// A phase of a fence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Killing the resource's processes.
    Killing,
    /// Waiting, because too many other plans are running.
    Waiting,
    /// Running this level, counted from 1, or checking afterwards that no process is left.
    Level(u32),
    /// Writing the receipt to disk.
    Recording,
    /// All levels have failed. The plan starts over after this pause.
    Paused,
}

/// The health of a started resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// The service is running.
    Up,
    /// The service manager is stopping or starting the service. The text names the affected part.
    Changing(String),
    /// The service is not running, for this reason.
    Down(String),
    /// The service is not running, and nothing on the host is going to restart it.
    Ended(String),
    /// The service has ended, and a failover would lose data that a restart on this host keeps.
    Crashed(String),
}
