//! Why a request failed.

use std::time::Duration;

use hyper::StatusCode;

/// The error of a [`Connect`](crate::Connect), or of a body.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a request failed. After any error but `Invalid`, `Connect` and `Refused`, the member may have carried
/// it out.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The caller's values do not make an HTTP request.
    #[error("the request is invalid")]
    Invalid(#[source] hyper::http::Error),
    /// No connection was opened.
    #[error("cannot connect to {member}")]
    Connect {
        /// Where the member is.
        member: String,
        /// An [`io::Error`](std::io::Error), unless the connector is the caller's.
        source: BoxError,
    },
    /// The connection ended before the reply began. In TLS 1.3, this is also how a refused client certificate
    /// shows.
    #[error("the member at {member} closed the connection")]
    Closed {
        /// Where the member is.
        member: String,
        /// The HTTP library's error.
        source: hyper::Error,
    },
    /// The reply broke off, or is longer than the limit.
    #[error("the reply of the member at {member} is incomplete")]
    Incomplete {
        /// Where the member is.
        member: String,
        /// The cause.
        source: BoxError,
    },
    /// The reply did not arrive in time, or a stream's keep-alive lines stopped.
    #[error("the member at {member} does not answer within {} s", after.as_secs())]
    Timeout {
        /// Where the member is.
        member: String,
        /// How long the client waited.
        after: Duration,
    },
    /// The reply is not JSON, or lacks a field that every release sends.
    #[error("cannot parse the reply of the member at {member}")]
    Decode {
        /// Where the member is.
        member: String,
        /// The error from parsing the reply.
        source: serde_json::Error,
    },
    /// The member answered with an error status.
    #[error("{error}")]
    Refused {
        /// The status; `docs/api.md` lists what each means.
        status: StatusCode,
        /// The member's message.
        error: String,
        /// The member's advice.
        hint: Option<String>,
    },
}

impl Error {
    /// Whether the member has refused the request because its release does not know one of `fields`.
    #[must_use]
    pub fn is_unknown_field(&self, fields: &[&str]) -> bool {
        let Self::Refused { status: StatusCode::BAD_REQUEST, error, .. } = self else { return false };
        fields.iter().any(|field| error.contains(&format!("unknown field `{field}`")))
    }

    /// Whether the member lacks the route, or the ticket that the request names.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { status: StatusCode::NOT_FOUND, .. })
    }
}
