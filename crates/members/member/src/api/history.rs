//! The routes for the past: the journals, the story, and live events.

use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};

use super::state::Api;

mod events;
mod groups;
mod journal;
mod paging;
mod record;
mod story;

pub(crate) use record::record_events;

pub(super) fn routes() -> Router<Arc<Api>> {
    Router::new()
        .route("/v1/history", get(journal::history))
        .route("/v1/journal", get(journal::journal))
        .route("/v1/members/{member}/journal", get(journal::journal_of))
        .route("/v1/members/{member}/archive", get(journal::archive_of))
        .route("/v1/story", get(story::story))
        .route("/v1/story/account", get(story::account))
        .route("/v1/events", get(events::events))
        .route("/v1/notify/test", post(events::test))
}
