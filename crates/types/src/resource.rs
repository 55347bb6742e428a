//! What the deadman and its clients say to each other about resources, in the form it has on the socket.

use alloc::string::String;

use serde::{Deserialize, Serialize};

use crate::name::{Name, Reason};
use crate::time::{Deadline, Now};
use crate::token::{Incarnation, Token};

/// What the `start` and `stop` programs of an armed resource have done so far.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Activity {
    /// Nothing was started in this tenure.
    Idle,
    /// `start` runs.
    Starting,
    /// `start` has succeeded.
    Started,
    /// `stop` runs.
    Stopping,
    /// `stop` has succeeded.
    Stopped,
    /// `start` or `stop` failed, and why.
    Failed(String),
    /// The fence daemon went down while `start` or `stop` ran; how it ended is unknown.
    Interrupted,
}

/// How it was proven that a resource no longer runs.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Proof {
    /// What succeeded, for people: the driver and what it reported.
    pub what: String,
    /// Wall clock when it did, milliseconds since 1970; for people only, nothing is decided by it.
    pub unix_ms: u64,
}

/// The durable record that nothing of `resource` from a tenure with a token up to `token` runs at this site.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Receipt {
    /// The resource.
    pub resource: Name,
    /// The largest token it covers; every smaller one is covered too.
    pub token: Token,
    /// Why it was fenced.
    pub reason: Reason,
    /// The level of the plan that succeeded, counted from 1; null if the resource is `unfenced` and its processes
    /// being killed was all there was to do.
    pub level: Option<u32>,
    /// What proved it.
    pub proof: Proof,
    /// When the fence began.
    pub began: Now,
    /// When the proof was in.
    pub ended: Now,
}

/// Why a request was not followed. Whatever it asked for has not happened and will not.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "code", rename_all = "kebab-case")]
pub enum Refusal {
    /// `fenced.toml` has no such resource.
    #[error("no such resource: add [resource.NAME] to fenced.toml and reload sitegate-fenced")]
    UnknownResource,
    /// Nothing is armed.
    #[error("the resource is not armed")]
    NotArmed,
    /// Another token is armed.
    #[error("the resource is armed with token {armed}")]
    ArmedOtherwise {
        /// The token that is armed.
        armed: Token,
    },
    /// A fence of the resource runs; the token asked for is over or has to wait.
    #[error("the resource is being fenced (token {fencing})")]
    BeingFenced {
        /// The token being fenced.
        fencing: Token,
    },
    /// There is a receipt for this token or a later one: its tenure is over for good.
    #[error("the resource was fenced up to token {receipted}")]
    AlreadyFenced {
        /// The token of the last receipt.
        receipted: Token,
    },
    /// A newer incarnation of the client has spoken for this tenure.
    #[error("a newer instance of the client (incarnation {newest}) has taken over")]
    OlderIncarnation {
        /// The newest incarnation seen.
        newest: Incarnation,
    },
    /// The deadline asked for has passed on one of the clocks.
    #[error("the deadline has already passed")]
    DeadlinePast,
    /// `stop` runs, or, for what wants to join, has succeeded.
    #[error("the resource is being stopped")]
    Stopping,
    /// The configuration does not let this user do that.
    #[error(
        "permission denied for user {uid}: add the user to the resource's `join` or to allow-uid in fenced.toml, and reload"
    )]
    NotAllowed {
        /// Who asked.
        uid: u32,
    },
    /// The fence daemon cannot write its state: nothing new may be armed until that is repaired.
    #[error("sitegate-fenced cannot write its state: {cause}")]
    StoreFailed {
        /// The failure, naming the file.
        cause: String,
    },
}

/// Something that happened to a resource. Each is the answer to the requests that wait for it, and is pushed to
/// clients that watch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Notice {
    /// Armed, durably; from here on the deadline decides.
    Armed {
        /// The resource.
        resource: Name,
        /// Its token.
        token: Token,
        /// The deadline in force.
        deadline: Deadline,
    },
    /// The deadline in force is now this one.
    Extended {
        /// The resource.
        resource: Name,
        /// Its token.
        token: Token,
        /// The deadline in force.
        deadline: Deadline,
    },
    /// `start` ended.
    Started {
        /// The resource.
        resource: Name,
        /// Its token.
        token: Token,
        /// Null if it succeeded, else why not.
        failed: Option<String>,
    },
    /// `stop` ended.
    Stopped {
        /// The resource.
        resource: Name,
        /// Its token.
        token: Token,
        /// Null if it succeeded, else why not.
        failed: Option<String>,
    },
    /// A fence has begun: the tenure is over.
    Fencing {
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// Why.
        reason: Reason,
    },
    /// A level of the plan failed or overran; the next one is tried.
    LevelFailed {
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// The level, counted from 1.
        level: u32,
        /// Why it failed.
        why: String,
    },
    /// All levels failed. The plan starts over after a pause.
    FenceFailed {
        /// The resource.
        resource: Name,
        /// The token being fenced.
        token: Token,
        /// How many times the whole plan has failed by now.
        rounds: u32,
        /// Why the last level failed.
        why: String,
    },
    /// The resource no longer runs here, durably recorded.
    Receipt(Receipt),
}

impl Notice {
    /// The resource it is about.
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

/// What a resource does.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum State {
    /// Nothing is armed.
    Unarmed,
    /// The arming is being recorded.
    Arming {
        /// Its token.
        token: Token,
    },
    /// Armed.
    Armed {
        /// The token.
        token: Token,
        /// The newest incarnation of the client that has spoken for it.
        incarnation: Incarnation,
        /// The deadline in force.
        deadline: Deadline,
        /// What was started.
        activity: Activity,
    },
    /// Being fenced.
    Fencing {
        /// The token being fenced.
        token: Token,
        /// Why.
        reason: Reason,
        /// Since when.
        began: Now,
        /// How many times the whole plan has failed.
        rounds: u32,
        /// What it is at.
        phase: Phase,
    },
}

/// What a fence is at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Killing what was started.
    Killing,
    /// Waiting until fewer other plans run.
    Waiting,
    /// Running this level, counted from 1, or making sure after it that nothing is left.
    Level(u32),
    /// Recording the receipt.
    Recording,
    /// All levels have failed; resting before starting over.
    Paused,
}

/// The state of a started resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It runs.
    Up,
    /// Its service manager is stopping or starting it; the text names the part.
    Changing(String),
    /// It does not run, and why.
    Down(String),
    /// It does not run, and nothing on the host is going to restart it.
    Ended(String),
}
