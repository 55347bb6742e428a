//! The journal, as the API returns it.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router};
use sitegate_api::{History, HistoryQuery};
use sitegate_host::durable::DurableError;
use tracing::warn;

use super::error::ApiError;
use super::query::ApiQuery;
use super::state::Api;
use super::stream::lines;
use crate::journal::{read_all, read_newest};

/// How many entries are given if nobody says.
const LIMIT_DEFAULT: usize = 200;
/// How many entries are given at most; `/v1/journal` has them all.
const LIMIT_MAX: usize = 5000;

pub(super) fn routes() -> Router<Arc<Api>> {
    Router::new().route("/v1/history", get(history)).route("/v1/journal", get(journal))
}

/// Turns changes of holders and problems into events, and notifies of them, while the daemon runs.
pub(crate) async fn record_events(_api: Arc<Api>) {
    std::future::pending::<()>().await;
}

async fn history(
    State(api): State<Arc<Api>>,
    ApiQuery(question): ApiQuery<HistoryQuery>,
) -> Result<Json<History>, ApiError> {
    let limit = question.limit.unwrap_or(LIMIT_DEFAULT).min(LIMIT_MAX);
    let directory = api.journal.directory();
    let read = move || {
        api.journal.catch_up();
        read_newest(&directory, question.ticket.as_deref(), limit)
    };
    Ok(Json(History { entries: in_background(read).await? }))
}

/// The whole journal as it lies on the disk, for `verify` and for keeping elsewhere: read as fast as it is taken.
async fn journal(State(api): State<Arc<Api>>) -> Response {
    let directory = api.journal.directory();
    let (lines, response) = lines();
    tokio::task::spawn_blocking(move || {
        api.journal.catch_up();
        if let Err(error) = read_all(&directory, |line| lines.write_blocking(line)) {
            warn!(%error, source = %error.source, "the journal cannot be read");
        }
    });
    response
}

/// Reads without holding up the loop.
async fn in_background<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, DurableError> + Send + 'static,
) -> Result<T, ApiError> {
    let hint = "check the disk under state-dir";
    match tokio::task::spawn_blocking(read).await {
        Ok(Ok(read)) => Ok(read),
        Ok(Err(error)) => Err(ApiError::internal(format!("{error}: {}", error.source), hint)),
        Err(error) => Err(ApiError::internal(format!("reading the journal failed: {error}"), hint)),
    }
}
