//! Requests, replies and events: one JSON object a line, in each direction. `docs/api.md` shows them as a shell
//! script would write them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::status::{Deadlines, Extended, HistoryEntry, Joined, Status, TestedResource, Watched};
use crate::wire::{Deadline, Extension, Incarnation, Name, Notice, Reason, Receipt, Refusal, Token};

/// The version of this protocol, sent in the answer to `hello`. It grows with every change, and the daemon goes on serving
/// the clients of earlier versions. Version 2 added `reload`, `allow`, `findings`, and the requests of a seat and its deputies.
/// Version 3 added `replace-plans`.
pub const PROTOCOL_VERSION: u32 = 3;

/// The longest line the daemon accepts, in bytes: an `extend` of ten thousand resources with the longest names fits.
pub const LINE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The longest line a client accepts, in bytes: the `status` of ten thousand resources with the longest names, each with a
/// receipt, fits.
pub const REPLY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// What a client asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Introduces the client; wants to know how everything stands. Need not come first, nor at all.
    Hello {
        /// The site's name for the programs that are run (`SITEGATE_SITE`); remembered.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        site: Option<Name>,
        /// Whether events are to be pushed on this connection.
        #[serde(default)]
        watch: bool,
    },
    /// Spares a client that watches everything the events `armed`, `started` and `stopped`: its replies say the same.
    Quiet {},
    /// Where `sitegated` runs in a cluster of several nodes. If that is new, the daemon starts anew: connect again.
    Seat {
        /// Whether on this node.
        here: bool,
    },
    /// Arms a resource. Answered once that is durable.
    Arm {
        /// The resource.
        resource: Name,
        /// The token of the tenure.
        token: Token,
        /// When to fence unless it is extended.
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
        /// Which.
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
        /// Everything up to this token.
        token: Token,
        /// Why.
        reason: Reason,
    },
    /// Checks every level of a plan, without fencing. Answered when all checks have ended.
    Test {
        /// Only of this resource.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        resource: Option<Name>,
    },
    /// Subscribes this connection to one resource, including each new deadline.
    Watch {
        /// The resource.
        resource: Name,
    },
    /// All that is said about the resource's ticket at this site, for a cluster to keep.
    Say {
        /// The resource.
        resource: Name,
        /// Values by name.
        attributes: BTreeMap<String, String>,
    },
    /// Takes the process that has connected into what a fence of the resource kills. Answered once it is there.
    Join {
        /// The resource.
        resource: Name,
    },
    /// How everything stands.
    Status {},
    /// The deadlines alone, and whether anything else has changed.
    Deadlines {},
    /// What happened lately, oldest first.
    History {
        /// Only of this resource.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        resource: Option<Name>,
        /// At most this many, the newest.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limit: Option<usize>,
    },
}

/// What the daemon answers. Every request gets exactly one reply, which bears its id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case")]
pub enum Reply {
    /// To `hello` and `status`.
    Status(Status),
    /// To `deadlines`.
    Deadlines(Deadlines),
    /// To `arm`: durable, with the deadline now in force.
    Armed {
        /// The deadline in force.
        deadline: Deadline,
        /// Whether `start` need not be asked for: the resource has none, and was not stopped.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        nothing_to_start: bool,
    },
    /// To `extend`.
    Extended(Extended),
    /// To `start`.
    Started {
        /// Null if it succeeded, else why not.
        failed: Option<String>,
    },
    /// To `stop`.
    Stopped {
        /// Null if it succeeded, else why not.
        failed: Option<String>,
    },
    /// To `fence`.
    Receipt(Receipt),
    /// To `history`.
    History {
        /// Oldest first.
        entries: Vec<HistoryEntry>,
    },
    /// To `watch`.
    Watched(Box<Watched>),
    /// To `say` and `quiet`.
    Said {},
    /// To `join`.
    Joined(Joined),
    /// To `test`.
    Tested {
        /// By name.
        resources: Vec<TestedResource>,
    },
    /// What was asked for has not happened and will not.
    Refused {
        /// Why.
        #[serde(flatten)]
        refusal: Refusal,
        /// The same in words.
        why: String,
    },
    /// The request was no request, or could not be carried out for a reason that lies with the machine.
    Error {
        /// What was wrong, and what to do.
        why: String,
    },
}

impl Reply {
    /// A refusal with its words.
    #[must_use]
    pub fn refused(refusal: Refusal) -> Self {
        Self::Refused { why: refusal.to_string(), refusal }
    }
}

/// A line from the daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FromDaemon {
    /// The reply to the request with this id; without one, to a request without one, or to a line that was none.
    Reply(Option<u64>, Reply),
    /// An event, to those who watch.
    Event(Event),
}

/// What is pushed to those who watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Something happened to a resource.
    Resource(Notice),
    /// The daemon works with another configuration: how everything stands now.
    Reloaded(Box<Status>),
}

/// A line that is none of ours.
#[derive(Debug, thiserror::Error)]
pub enum LineError {
    /// Not JSON, or not an object, or not of the known kinds.
    #[error("invalid line: {0}")]
    Json(#[from] serde_json::Error),
    /// The id is not a number from 0 to 2^64-1.
    #[error("\"id\" must be a whole number, 0 or more")]
    Id,
    /// Neither a reply nor an event.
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

/// Reads a request. The id comes back even where the rest is no request, as far as it can be found.
///
/// # Errors
/// [`LineError`], with the id to answer under.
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

/// The event that is not of a resource.
const RELOADED: &str = "reloaded";
/// What [`Reply::Status`] is called in a line.
const STATUS: &str = "status";

/// Reads a line of the daemon's.
///
/// # Errors
/// [`LineError`] if it is neither a reply nor an event.
pub fn parse_from_daemon(line: &[u8]) -> Result<FromDaemon, LineError> {
    /// What tells lines apart. The rest is then read straight into its type: with ten thousand resources it is long.
    #[derive(Deserialize)]
    struct Head<'l> {
        id: Option<Value>,
        event: Option<&'l str>,
        reply: Option<&'l str>,
    }
    // Checked once, and not for each string in it.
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
