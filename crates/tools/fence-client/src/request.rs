//! Requests, replies and events: one JSON object a line, in each direction. `docs/dev/fence-socket.md` shows them as a
//! shell script would write them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::status::{Deadlines, Extended, HistoryEntry, Joined, Status, TestedResource, Watched};
use crate::wire::{Deadline, Extension, Incarnation, Name, Notice, Reason, Receipt, Refusal, Token};

/// The version of this protocol, sent in the answer to `hello`. It grows with every change, and the daemon
/// keeps serving the clients of earlier versions. Version 2 added `reload`, `allow`, `findings`, and the
/// requests of a seat and its deputies. Version 3 added `replace-plans`.
pub const PROTOCOL_VERSION: u32 = 3;

/// The longest line the daemon accepts, in bytes: an `extend` of ten thousand resources with the longest
/// names fits.
pub const LINE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The longest line a client accepts, in bytes: the `status` of ten thousand resources with the longest
/// names, each with a receipt, fits.
pub const REPLY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A request from a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Introduces the client, and requests the status. It is optional, and may come at any time.
    Hello {
        /// The site's name, which the daemon stores and passes to hooks as `SITEGATE_SITE`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        site: Option<Name>,
        /// Whether events are to be pushed on this connection.
        #[serde(default)]
        watch: bool,
    },
    /// Suppresses the events `armed`, `started` and `stopped` for a client that watches all resources. Its
    /// replies carry the same information.
    Quiet {},
    /// Sets whether `sitegated` runs on this node of a cluster. If the setting changes, the daemon restarts,
    /// and the client must reconnect.
    Seat {
        /// Whether `sitegated` runs on this node.
        here: bool,
    },
    /// Arms a resource. Answered once that is durable.
    Arm {
        /// The resource.
        resource: Name,
        /// The token of the lease.
        token: Token,
        /// When to fence, unless the deadline is extended.
        deadline: Deadline,
        /// The client's incarnation.
        #[serde(default)]
        incarnation: Incarnation,
    },
    /// Sets deadlines. Answered with those that were refused; all others are in force.
    Extend {
        /// The client's incarnation.
        #[serde(default)]
        incarnation: Incarnation,
        /// The new deadlines.
        set: Vec<Extension>,
    },
    /// Runs `start`. Answered when it has ended.
    Start {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
    },
    /// Runs `stop`. Answered when it has ended.
    Stop {
        /// The resource.
        resource: Name,
        /// The armed token.
        token: Token,
    },
    /// Runs the fence plan. Answered with the receipt, however long that takes.
    Fence {
        /// The resource.
        resource: Name,
        /// The fence covers all tokens up to this one.
        token: Token,
        /// The reason for the fence.
        reason: Reason,
    },
    /// Checks every level of a plan, without fencing. Answered when all checks have ended.
    Test {
        /// The resource to test; all resources if null.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        resource: Option<Name>,
    },
    /// Subscribes this connection to one resource, including each new deadline.
    Watch {
        /// The resource.
        resource: Name,
    },
    /// Passes on all attributes of the resource's ticket at this site, for the cluster manager to store.
    Say {
        /// The resource.
        resource: Name,
        /// Values by name.
        attributes: BTreeMap<String, String>,
    },
    /// Adds the connected process to those that a fence of the resource kills. Answered once the process has
    /// been added.
    Join {
        /// The resource.
        resource: Name,
    },
    /// Requests the state of the daemon and of all resources.
    Status {},
    /// Requests only the deadlines, and whether anything else has changed.
    Deadlines {},
    /// Requests recent events, oldest first.
    History {
        /// The resource whose events to return; all resources if null.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        resource: Option<Name>,
        /// How many of the newest events to return.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limit: Option<usize>,
    },
}

/// A reply of the daemon. Every request gets exactly one, with the request's id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case")]
pub enum Reply {
    /// The reply to `hello` and `status`.
    Status(Status),
    /// The reply to `deadlines`.
    Deadlines(Deadlines),
    /// The reply to `arm`: the arming is durable.
    Armed {
        /// The deadline in force.
        deadline: Deadline,
        /// Whether the client may skip `start`: the resource has no such hook, and was not stopped.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        nothing_to_start: bool,
    },
    /// The reply to `extend`.
    Extended(Extended),
    /// The reply to `start`.
    Started {
        /// Why `start` failed; null if it succeeded.
        failed: Option<String>,
    },
    /// The reply to `stop`.
    Stopped {
        /// Why `stop` failed; null if it succeeded.
        failed: Option<String>,
    },
    /// The reply to `fence`.
    Receipt(Receipt),
    /// The reply to `history`.
    History {
        /// The events, oldest first.
        entries: Vec<HistoryEntry>,
    },
    /// The reply to `watch`.
    Watched(Box<Watched>),
    /// The reply to `say` and `quiet`.
    Said {},
    /// The reply to `join`.
    Joined(Joined),
    /// The reply to `test`.
    Tested {
        /// The results, sorted by resource.
        resources: Vec<TestedResource>,
    },
    /// The request was refused, and has no effect.
    Refused {
        /// The reason, for programs.
        #[serde(flatten)]
        refusal: Refusal,
        /// The reason, for people.
        why: String,
    },
    /// The request was malformed, or a fault of the host prevented it.
    Error {
        /// The cause of the error, with advice.
        why: String,
    },
}

impl Reply {
    /// The reply for `refusal`, with its text for people.
    #[must_use]
    pub fn refused(refusal: Refusal) -> Self {
        Self::Refused { why: refusal.to_string(), refusal }
    }
}

/// A line from the daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromDaemon {
    /// A reply with its request's id. The id is missing if the request had none, or could not be parsed.
    Reply(Option<u64>, Reply),
    /// An event for clients that watch.
    Event(Event),
}

/// An event that the daemon pushes to clients that watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Something happened to a resource.
    Resource(Notice),
    /// The daemon has reloaded its configuration. The event carries the new status.
    Reloaded(Box<Status>),
}

/// Why a line cannot be parsed.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// Not JSON, or not an object, or not of the known kinds.
    #[error("invalid line: {0}")]
    Json(#[from] serde_json::Error),
    /// The id is not a number from 0 to 2^64-1.
    #[error("\"id\" must be a whole number, 0 or more")]
    Id,
    /// The line is neither a reply nor an event.
    #[error("the line has neither \"reply\" nor \"event\"")]
    Kind,
}

/// Writes a request with its id as one line, newline included.
///
/// # Errors
/// None in practice: the types have no values that JSON cannot hold.
pub fn request_line(id: u64, request: &Request) -> Result<String, LineError> {
    line(Some(id), request)
}

/// Parses a request.
///
/// # Errors
/// [`LineError`], with the id to answer under if the line has one.
pub fn parse_request(line: &[u8]) -> Result<(Option<u64>, Request), (Option<u64>, LineError)> {
    #[derive(Deserialize)]
    struct Line {
        id: Option<u64>,
        #[serde(flatten)]
        request: Request,
    }
    if let Ok(Line { id, request }) = serde_json::from_slice(line) {
        return Ok((id, request));
    }
    let (id, value) = split_id(line)?;
    match serde_json::from_value(value) {
        Ok(request) => Ok((id, request)),
        Err(error) => Err((id, error.into())),
    }
}

/// Writes a reply as one line, newline included.
///
/// # Errors
/// None in practice: the types have no values that JSON cannot hold.
pub fn reply_line(id: Option<u64>, reply: &Reply) -> Result<String, LineError> {
    line(id, reply)
}

/// Writes an event of a resource as one line, newline included.
///
/// # Errors
/// None in practice: the types have no values that JSON cannot hold.
pub fn event_line(event: &Notice) -> Result<String, LineError> {
    line(None, event)
}

/// Writes the event of a reload as one line, newline included.
///
/// # Errors
/// None in practice: the types have no values that JSON cannot hold.
pub fn reloaded_line(status: &Status) -> Result<String, LineError> {
    #[derive(Serialize)]
    struct Reloaded<'s> {
        event: &'static str,
        #[serde(flatten)]
        status: &'s Status,
    }
    line(None, &Reloaded { event: RELOADED, status })
}

/// The name of the one event that is not about a resource.
const RELOADED: &str = "reloaded";
/// The tag of [`Reply::Status`] on the socket.
const STATUS: &str = "status";

/// Parses a line from the daemon.
///
/// # Errors
/// [`LineError`] if it is neither a reply nor an event.
pub fn parse_from_daemon(line: &[u8]) -> Result<FromDaemon, LineError> {
    /// The fields that identify the kind of line. The rest is parsed directly into its type, because it is
    /// long with 10 000 resources.
    #[derive(Deserialize)]
    struct Head<'l> {
        id: Option<Value>,
        event: Option<&'l str>,
        reply: Option<&'l str>,
    }
    // Validating UTF-8 once is faster than validating each string.
    let line = str::from_utf8(line).map_err(<serde_json::Error as serde::de::Error>::custom)?;
    let Head { id, event, reply } = serde_json::from_str(line)?;
    let id = id.map(|id| id.as_u64().ok_or(LineError::Id)).transpose()?;
    Ok(match (event, reply) {
        (Some(RELOADED), _) => FromDaemon::Event(Event::Reloaded(serde_json::from_str(line)?)),
        (Some(_), _) => FromDaemon::Event(Event::Resource(serde_json::from_str(line)?)),
        (None, Some(STATUS)) => FromDaemon::Reply(id, Reply::Status(serde_json::from_str(line)?)),
        (None, Some(_)) => FromDaemon::Reply(id, serde_json::from_str(line)?),
        (None, None) => return Err(LineError::Kind),
    })
}

fn line(id: Option<u64>, content: &impl Serialize) -> Result<String, LineError> {
    #[derive(Serialize)]
    struct Line<'c, C> {
        #[serde(skip_serializing_if = "Option::is_none")]
        id: Option<u64>,
        #[serde(flatten)]
        content: &'c C,
    }
    let mut line = serde_json::to_string(&Line { id, content })?;
    line.push('\n');
    Ok(line)
}

fn split_id(line: &[u8]) -> Result<(Option<u64>, Value), (Option<u64>, LineError)> {
    let mut value: Value = serde_json::from_slice(line).map_err(|e| (None, e.into()))?;
    let id = match value.as_object_mut().and_then(|object| object.remove("id")) {
        None | Some(Value::Null) => None,
        Some(id) => Some(id.as_u64().ok_or((None, LineError::Id))?),
    };
    Ok((id, value))
}

#[cfg(test)]
mod tests;
