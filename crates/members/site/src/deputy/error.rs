//! Why a step of the deputy has failed.

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::time::Duration;

use hyper::StatusCode;
use sitegate_fence_client::ClientError;

/// An error of the deputy. It is logged, and the step is retried. Only an error at the start or after a
/// reload ends the deputy.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeputyError {
    #[error(transparent)]
    Seat(#[from] SeatError),
    /// A request to this node's fence daemon has failed.
    #[error(transparent)]
    Fence(#[from] ClientError),
    #[error(transparent)]
    Cluster(Box<dyn Error + Send + Sync>),
    #[error(
        "fenced.toml has no `nodes` in [{0}], so sitegate-fenced assumes that this is the site's only node"
    )]
    NoRoster(&'static str),
    #[error("sitegated runs both here and on another node")]
    TwoSeats,
    #[error("no answer within {0:?}")]
    TimedOut(Duration),
    #[error("max-clock-drift is out of range")]
    Drift,
    #[error("cannot handle SIGHUP: {0}")]
    Signal(io::Error),
}

impl DeputyError {
    pub(super) fn cluster(error: impl Error + Send + Sync + 'static) -> Self {
        Self::Cluster(Box::new(error))
    }
}

/// Why the seat has given no usable answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum SeatError {
    /// This node's certificates cannot be used, or no connection was made.
    #[error("{0}")]
    Connect(String),
    #[error(transparent)]
    BadRequest(#[from] hyper::http::Error),
    #[error("the active node: {0}")]
    Request(hyper::Error),
    #[error("the active node's reply was cut off: {0}")]
    Body(Box<dyn Error + Send + Sync>),
    #[error("the active node answered {code}: {body}")]
    Refused { code: StatusCode, body: String },
    #[error("cannot parse the active node's reply: {0}")]
    Malformed(serde_json::Error),
}

impl SeatError {
    pub(super) fn connect(why: impl Display) -> Self {
        Self::Connect(why.to_string())
    }
}
