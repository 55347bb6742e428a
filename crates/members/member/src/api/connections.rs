//! How many connections each caller may have.

use std::time::Duration;

use axum::Router;
use axum::http::header::CONNECTION;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::error::ApiError;
use super::http::serve_connection;
use super::permits::Permits;
use super::who::Who;

/// How many connections may be receiving the refusal "too many connections" at once. Further ones are just
/// closed.
const REFUSALS_MAX: usize = 16;
/// How long a refused client has to send its request and read the answer.
const REFUSAL_WITHIN: Duration = Duration::from_secs(2);

/// The connections of the members' port, or of the local socket.
#[derive(Debug)]
pub struct Connections {
    open: Permits,
    /// An open connection waits for one of these, because an answer can take megabytes.
    served: Permits,
    refusals: Semaphore,
}

/// The caller has too many connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooMany;

impl Connections {
    /// For the members' port, and for the socket of attribute writers.
    #[must_use]
    pub fn remote() -> Self {
        Self::new(Permits::new(4, 32), Permits::new(4, 32))
    }

    /// For the local socket, where scripts start many commands at once and expect them to queue.
    pub(super) fn local() -> Self {
        Self::new(Permits::new(8, 256), Permits::new(8, 64))
    }

    const fn new(open: Permits, served: Permits) -> Self {
        Self { open, served, refusals: Semaphore::const_new(REFUSALS_MAX) }
    }

    /// Serves one connection of `who` until it ends.
    ///
    /// # Errors
    /// [`TooMany`], after the refusal has been sent to the client.
    pub async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        router: Router,
        who: Who,
    ) -> Result<(), TooMany> {
        let Some(_open) = self.open.try_take(&who) else {
            if let Ok(_refusing) = self.refusals.try_acquire() {
                // A client that is too slow goes without the reason.
                let _ = timeout(REFUSAL_WITHIN, serve_connection(stream, refusal(), who)).await;
            }
            return Err(TooMany);
        };
        let _served = self.served.take(&who).await;
        serve_connection(stream, router, who).await;
        Ok(())
    }
}

fn refusal() -> Router {
    Router::new().fallback(async || {
        let error = "you have too many connections to this member".to_owned();
        (
            [(CONNECTION, "close")],
            ApiError::unavailable(error, "close some connections, or use a smaller connection pool"),
        )
    })
}
