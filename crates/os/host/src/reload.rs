//! A daemon's report on a reload, and the requests that the fence daemon and the deputy take on their
//! sockets: one JSON object a line in each direction.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::time::timeout;

mod changes;

pub use changes::{Change, Changes, list, period};

/// The deputy's socket in the member's runtime directory.
pub const DEPUTY_SOCKET: &str = "deputy.sock";
/// How long a daemon may take to read and check its files. Fence agents are asked for their metadata
/// meanwhile.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// The longest answer, in bytes. Reports are bounded far below this.
const ANSWER_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// A request to the fence daemon or the deputy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Read the configuration again, as on SIGHUP.
    Reload {},
    /// Like `Reload`, and the new plans of these tickets also stop whatever their old steps have started, so
    /// they need not wait for a fence.
    ReplacePlans {
        /// The names of the tickets whose plans are replaced.
        tickets: Vec<String>,
    },
    /// Put the deferred fence plans in force that fit these leases. The deputy ignores `leases` and fetches
    /// them from the active node.
    Allow {
        /// The leases that the site holds.
        leases: Vec<Allowance>,
    },
}

/// A lease's ticket and token, and how many milliseconds its `acquire-after` leaves for the fence plan.
pub type Allowance = (String, u64, u64);

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case")]
pub enum Outcome {
    /// The daemon accepted its files.
    Reloaded(Accepted),
    /// The daemon keeps its old configuration.
    Refused {
        /// The errors in the files.
        why: String,
    },
    /// No daemon listens on the socket.
    NotRunning,
    /// The daemon is of a release that does not know the request.
    TooOld,
    /// The caller may not ask.
    Forbidden {
        /// The error from the kernel or the daemon.
        why: String,
    },
    /// The daemon did not answer. It may still reload.
    Unanswered {
        /// The timeout or the connection's error.
        why: String,
    },
}

/// The changes of a reload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// The changes that are in force.
    pub changes: Vec<Change>,
    /// The changes that are not in force yet, each with the reason as its note.
    pub pending: Vec<Change>,
    /// Whether an [`Request::Allow`] could put any of `pending` in force.
    pub waits_for_leases: bool,
}

/// Sends `request` to the daemon at `socket`.
pub async fn ask(socket: &Path, request: &Request) -> Outcome {
    let failed = |error: &dyn std::fmt::Display| format!("{}: {error}", socket.display());
    match timeout(ANSWER_WITHIN, exchange(socket, request)).await {
        Ok(Ok(line)) => parse(&line),
        Ok(Err(error)) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => Outcome::NotRunning,
            ErrorKind::PermissionDenied => Outcome::Forbidden { why: failed(&error) },
            _ => Outcome::Unanswered { why: failed(&error) },
        },
        Err(_) => Outcome::Unanswered { why: format!("no answer within {} s", ANSWER_WITHIN.as_secs()) },
    }
}

async fn exchange(socket: &Path, request: &Request) -> io::Result<String> {
    let mut stream = UnixStream::connect(socket).await?;
    let written = stream.write_all((serde_json::to_string(request)? + "\n").as_bytes()).await;
    // A daemon that refuses a client sends the reason and closes the connection, perhaps before the request
    // is written.
    let mut line = String::new();
    BufReader::new(stream.take(ANSWER_BYTES_MAX)).read_line(&mut line).await?;
    if line.is_empty() {
        written?;
        return Err(io::Error::other("the daemon closed the connection"));
    }
    Ok(line)
}

fn parse(line: &str) -> Outcome {
    /// The fence daemon's reply to a request that it does not understand, or to a client that it turns away.
    #[derive(Deserialize)]
    struct Error {
        why: String,
    }
    serde_json::from_str(line).unwrap_or_else(|error| match serde_json::from_str(line) {
        Ok(Error { why }) if why.contains("unknown variant") => Outcome::TooOld,
        Ok(Error { why }) if why.contains("may not use this socket") => Outcome::Forbidden { why },
        Ok(Error { why }) => Outcome::Unanswered { why },
        Err(_) => Outcome::Unanswered { why: format!("cannot parse the daemon's reply: {error}") },
    })
}
