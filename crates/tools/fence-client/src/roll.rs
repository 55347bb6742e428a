//! The requests for a site of several nodes without a cluster manager. [`Request`](crate::request::Request)
//! cannot grow, because programs match all of its variants.

use std::path::Path;

use serde::{Deserialize, Serialize};
pub use sitegate_types::roll::{Answer, Node, Report, Standing, Tenure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use crate::client::{Client, ClientError};
use crate::request::REPLY_BYTES_MAX;
use crate::wire::{Deadline, Name, Token};

/// A request to the fence daemon of the seat or of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Request {
    /// At the seat: a deputy's report. The reply is [`Reply::Answer`].
    Report(Report),
    /// At the seat: an operator attests that silent nodes run nothing. The reply is [`Reply::Attested`].
    AttestNodes {
        /// The nodes' names. Null selects every node that is not in contact, and also makes a lost roll valid
        /// again.
        nodes: Option<Vec<String>>,
    },
    /// At a node: like `arm`, but also under the token of the last receipt, which is void from then on.
    ArmAgain {
        /// The id of the request.
        id: u64,
        /// The resource.
        resource: Name,
        /// The token of the lease.
        token: Token,
        /// When to fence, unless the deadline is extended.
        deadline: Deadline,
    },
}

/// A reply of the seat's fence daemon, sent once the roll is durable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Reply {
    /// The reply to `report`.
    Answer(Answer),
    /// The reply to `attest-nodes`.
    Attested {
        /// The nodes that were removed from the roll.
        nodes: Vec<String>,
    },
    /// The request failed, and changed nothing.
    #[serde(alias = "refused")]
    Error {
        /// The cause.
        why: String,
    },
}

/// Sends `request` to the seat's fence daemon at `path`, on a new connection.
///
/// # Errors
/// [`ClientError`], also for a [`Reply::Error`].
pub async fn ask(path: &Path, request: &Request) -> Result<Reply, ClientError> {
    let connected = UnixStream::connect(path).await;
    let mut stream = connected.map_err(|source| ClientError::Connect { path: path.into(), source })?;
    let line = serde_json::to_string(request).expect("JSON can hold every request") + "\n";
    stream.write_all(line.as_bytes()).await.map_err(|_| ClientError::Closed)?;
    let mut line = Vec::new();
    let read = BufReader::new(stream.take(REPLY_BYTES_MAX as u64)).read_until(b'\n', &mut line).await;
    if read.is_err() || line.is_empty() {
        return Err(ClientError::Closed);
    }
    match serde_json::from_slice(&line).map_err(|_| ClientError::Unexpected)? {
        Reply::Error { why } => Err(ClientError::Failed(why)),
        reply => Ok(reply),
    }
}

impl Client {
    /// Like [`send`](Self::send) with `arm`, but also under the token of the last receipt, which is void from
    /// then on. Only for a node that its seat has just enrolled.
    pub fn send_arm_again(
        &self,
        (resource, token, deadline): (Name, Token, Deadline),
        then: impl FnOnce(Result<crate::request::Reply, ClientError>) + Send + 'static,
    ) {
        let request = |id| Request::ArmAgain { id, resource, token, deadline };
        self.send_line(|id| Ok(serde_json::to_string(&request(id))? + "\n"), then);
    }
}
