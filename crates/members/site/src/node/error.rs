//! Why a turn of a node's deputy has failed.

use std::error::Error;
use std::time::Duration;

use hyper::StatusCode;
use sitegate_fence_client::ClientError;

#[derive(Debug, thiserror::Error)]
pub(super) enum NodeError {
    #[error(transparent)]
    Fenced(#[from] ClientError),
    #[error("cannot ask the seat")]
    Seat(#[source] Box<dyn Error + Send + Sync>),
    #[error("the seat has answered {code}: {body}")]
    Refused { code: StatusCode, body: String },
    #[error("cannot store a new identity")]
    Identity(#[source] sitegate_host::durable::DurableError),
    #[error("cannot handle signals")]
    Signals(#[source] std::io::Error),
    #[error("the seat's max-clock-drift is out of range")]
    Drift,
    #[error("the seat or this node's fence daemon has not answered within {0:?}")]
    TimedOut(Duration),
    #[error("this node has fenced everything, but is still on the seat's roll")]
    StillEnrolled(#[source] Option<Box<Self>>),
}

impl NodeError {
    pub(super) fn seat(error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Seat(error.into())
    }
}
