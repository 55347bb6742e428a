//! The problems that only the fence daemon can see, such as a service that has died under its ticket.
//!
//! A client subscribes on a connection of its own, so clients of earlier releases never receive these lines.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::client::ClientError;
use crate::request::REPLY_BYTES_MAX;
use crate::wire::{Name, Token};

/// The longest time between two lines to a subscriber. A line without changes shows that the daemon does not
/// hang.
pub const HEARTBEAT: Duration = Duration::from_secs(1);

/// The request that subscribes a connection. The daemon answers with all findings, and then sends each
/// change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Request {
    /// `{"op":"findings"}`.
    Findings {},
}

/// The kinds of findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Kind {
    /// The `start` hook has failed, and has not succeeded since.
    StartFailed,
    /// The `status` hook reports that a started service does not run.
    ServiceDown,
    /// The `status` hook of a started service hangs or fails.
    StatusFails,
    /// The service has been down for `failover-after`: the site should give the ticket up.
    FailoverDue,
    /// The `status` hook has found a service running that is not armed.
    RunsWithoutTicket,
    /// A level of the fence plan failed the plan's last test.
    TestFailed,
    /// The watchdog cannot be used, so nothing can be armed.
    WatchdogFails,
    /// The daemon cannot write its log, because nothing reads it.
    LogBlocked,
    /// The DNS update or other announcement of a started resource fails, so clients may not find it.
    AnnouncementFails,
    /// A node on the roll has stopped polling the seat, so the site can give no receipt.
    NodeSilent,
    /// The roll of the site's nodes is lost or cannot be written, so the site can give no receipt.
    RollLost,
    /// A stop has failed and ended in a reset of the host. The resource cannot be armed until its plan has
    /// passed a test.
    ResetHost,
    /// The leases cannot be written to the runtime directory, so nothing can be armed or extended.
    CannotPublish,
    /// A fence of the resource would wait for a silent node, or for an operator to replace the roll.
    NoReceipt,
    /// A stop has failed, and the host is about to be reset: the site should hand its other tickets over.
    ResetDue,
    /// A fence of the resource under this token has reset the host. It is history, and no problem.
    WasReset,
    /// The daemon has started with a file that a reload would refuse.
    ConfigError,
    /// The plan in force is an old one whose programs are gone, so a fence would fail or reset the host.
    PlanBroken,
    /// The resource is not armed, and its start would fail.
    NotReady,
    /// The fence of this token waits only for nodes that do not contact the seat.
    AwaitsNodes,
    /// The plan has failed before its reset level. The site keeps the ticket, because no other site would
    /// take over.
    StopFails,
    /// The resource was fenced after a failed start. This lasts until it is started or its plan is tested.
    LastStartFailed,
    /// The plan of this token has succeeded, but its receipt cannot be stored.
    ReceiptNotStored,
    /// The resource runs, but a regular test has found that its plan would fail.
    PlanWouldFail,
    /// The resource could outlive its fence, or start without its ticket.
    Unproven,
    /// A crash of the service could make its plan go on to the level that resets the host.
    Fragile,
    /// The cluster manager does not manage the resource now, so nothing may stop it by plan.
    Unmanaged,
    /// An operator has made the cluster manager stop the service, or a part of it.
    Disabled,
    /// The cluster has changed since the plan was derived from it.
    Outdated,
    /// A kind that this release does not know.
    #[serde(other)]
    Unknown,
}

/// A finding that has begun, changed or ended. Kind and resource identify it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Change {
    /// The kind of finding.
    pub kind: Kind,
    /// The resource; null if the finding is about the host.
    pub resource: Option<Name>,
    /// The finding; null if it has ended.
    pub finding: Option<Finding>,
}

impl Change {
    /// A change with these fields.
    #[must_use]
    pub fn new(kind: Kind, resource: Option<Name>, finding: Option<Finding>) -> Self {
        Self { kind, resource, finding }
    }
}

/// The details of a finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// The cause, in one line for people.
    pub why: String,
    /// The armed token, if the finding is about a lease.
    pub token: Option<Token>,
    /// For a service that is down: how many milliseconds the site waits before it gives the ticket up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_after_ms: Option<u64>,
    /// For a failover that is due: when the service was last seen running, in nanoseconds of the boot clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running_at_ns: Option<u64>,
    /// For a failover that is due: when the service first failed its check after that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_at_ns: Option<u64>,
    /// For a failover that is due: whether it would lose data, so that the site restarts the service first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarts_here: bool,
    /// For a resource that is not ready: whether its start would fail. Otherwise a level has failed its test.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_start: bool,
}

impl Finding {
    /// The end of the forecast for a service that is down. A site whose ticket cannot move alone replaces it.
    pub const HANDS_OVER: &str = "hands the ticket over, or else restarts the service";

    /// A finding with these fields.
    #[must_use]
    pub fn new(why: String, token: Option<Token>) -> Self {
        Self {
            why,
            token,
            failover_after_ms: None,
            running_at_ns: None,
            failed_at_ns: None,
            restarts_here: false,
            fails_start: false,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case")]
enum Line {
    Findings { changes: Vec<Change> },
    Error { why: String },
    Refused { why: String },
}

/// Writes changes as one line, newline included.
#[must_use]
pub fn line(changes: Vec<Change>) -> String {
    serde_json::to_string(&Line::Findings { changes }).expect("JSON can hold every change") + "\n"
}

/// A subscription to the findings.
#[derive(Debug)]
pub struct Subscription(BufReader<UnixStream>);

impl Subscription {
    /// Connects to the daemon and subscribes.
    ///
    /// # Errors
    /// [`ClientError::Connect`] or [`ClientError::Closed`].
    pub async fn open(path: &Path) -> Result<Self, ClientError> {
        let connected = UnixStream::connect(path).await;
        let mut stream = connected.map_err(|source| ClientError::Connect { path: path.into(), source })?;
        stream.write_all(b"{\"op\":\"findings\"}\n").await.map_err(|_| ClientError::Closed)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// All current findings on the first call, and the next changes, if any, on each later one. `None` if the
    /// daemon is of a release that reports no findings. Not safe to cancel.
    ///
    /// # Errors
    /// [`ClientError`]; the subscription is over then.
    pub async fn next(&mut self) -> Result<Option<Vec<Change>>, ClientError> {
        match read_line(&mut self.0).await? {
            Line::Findings { changes } => Ok(Some(changes)),
            Line::Error { why } if why.contains("unknown variant") => Ok(None),
            Line::Error { why } | Line::Refused { why } => Err(ClientError::Failed(why)),
        }
    }
}

pub(crate) async fn read_line<T: serde::de::DeserializeOwned>(
    from: &mut BufReader<UnixStream>,
) -> Result<T, ClientError> {
    let mut line = Vec::new();
    let read = from.take(REPLY_BYTES_MAX as u64).read_until(b'\n', &mut line).await;
    if read.is_err() || line.last() != Some(&b'\n') {
        return Err(ClientError::Closed);
    }
    serde_json::from_slice(&line).map_err(|_| ClientError::Unexpected)
}
