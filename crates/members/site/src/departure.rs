//! `POST /v1/departure`: a node of this site announces that the site is shutting down, or is back.

use std::path::Path;

use axum::extract::rejection::JsonRejection;
use axum::extract::{Extension, State};
use axum::routing::post;
use axum::{Json, Router};
use sitegate_api::Departure;
use sitegate_member::api::{ApiError, Who, observe};
use sitegate_member::event_loop::{Handle, Request};
use tracing::info;

mod mark;

pub(crate) use mark::is_marked;
pub use mark::mark;

/// A site that had handed its tickets over takes none after a restart of `sitegated` either.
pub(super) fn resume(runtime_dir: &Path, handle: &Handle) {
    if is_marked(runtime_dir) {
        handle.ask_at_start(Request::Departing(true));
    }
}

pub(super) fn router(handle: Handle) -> Router {
    Router::new().route("/v1/departure", post(set)).with_state(handle)
}

async fn set(
    State(handle): State<Handle>,
    Extension(who): Extension<Who>,
    body: Result<Json<Departure>, JsonRejection>,
) -> Result<Json<Departure>, ApiError> {
    if matches!(who, Who::Certificate(_)) {
        return Err(ApiError::forbidden(
            "only the site's own nodes can announce its shutdown",
            "use `sitegate standby`",
        ));
    }
    let body = body.map_err(|error| ApiError::bad_request(error.body_text(), "see docs/api.md"))?;
    if observe(&handle).await?.snapshot.view.departing != body.departing {
        let change = if body.departing {
            "is handing its tickets over, and acquires no new ones"
        } else {
            "acquires tickets again"
        };
        info!(by = %who, "this site {change}");
    }
    let sent = handle.ask(Request::Departing(body.departing)).await;
    sent.map_err(|gone| ApiError::unavailable(gone.to_string(), "try again in a moment"))?;
    Ok(body)
}
