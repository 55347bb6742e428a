//! `POST /v1/departure`: a node of this site announces that the site is going down in order, or is back.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{Extension, State};
use sitegate_api::Departure;
use tracing::info;

use super::error::ApiError;
use super::state::Api;
use super::who::Who;
use crate::driver::Request;

pub(super) async fn set(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    body: Result<Json<Departure>, JsonRejection>,
) -> Result<Json<Departure>, ApiError> {
    if matches!(who, Who::Certificate(_)) {
        return Err(ApiError::forbidden("only the site's own hosts can do this", "use `sitegate standby`"));
    }
    let body = body.map_err(|error| ApiError::bad_request(error.body_text(), "see docs/api.md"))?;
    if api.look().await?.snapshot.view.departing != body.departing {
        let change =
            if body.departing { "hands its tickets over and takes none" } else { "takes tickets again" };
        info!(by = %who, "this site {change}");
    }
    let sent = api.handle.ask(Request::Departing(body.departing)).await;
    sent.map_err(|gone| ApiError::unavailable(gone.to_string(), "try again in a moment"))?;
    Ok(body)
}
