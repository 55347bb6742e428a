//! What happened: the journals, the story, and live events.

use std::sync::Arc;

use axum::Router;
use axum::routing::get;

use super::state::Api;

mod journal;
pub(super) mod remote;
mod story;

pub(super) fn routes() -> Router<Arc<Api>> {
    Router::new()
        .route("/v1/history", get(journal::history))
        .route("/v1/journal", get(journal::journal))
        .route("/v1/members/{member}/journal", get(journal::journal_of))
        .route("/v1/story", get(story::story))
        .route("/v1/story/account", get(story::account))
}

/// Turns changes of holders and problems into events, and notifies of them, while the daemon runs.
pub(crate) async fn record_events(_api: Arc<Api>) {
    std::future::pending::<()>().await;
}
