//! Requests to the API server, and the logging of their repeated failures.

use std::time::Duration;

use sitegate_host::causes::with_causes;
use tokio::time::timeout;
use tracing::warn;

use crate::program::Fatal;

/// How long the API server may take for one request.
const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// A request to the API server, with a time limit.
pub(super) async fn request<T>(call: impl Future<Output = kube::Result<T>>) -> Result<T, Fatal> {
    Ok(timeout(REQUEST_WITHIN, call).await??)
}

/// Logs a repeated failure only once.
pub(super) struct Trouble {
    what: &'static str,
    pub(super) last: Option<String>,
}

impl Trouble {
    pub(super) const fn new(what: &'static str) -> Self {
        Self { what, last: None }
    }

    pub(super) fn note<T>(&mut self, result: Result<T, Fatal>) -> Option<T> {
        let why = result.as_ref().err().map(|error| with_causes(&**error));
        if let Some(why) = why.as_ref().filter(|why| self.last.as_ref() != Some(why)) {
            warn!("{}: {why}", self.what);
        }
        self.last = why;
        result.ok()
    }
}
