//! Live events: their stream, and the test of notifications.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use axum::response::Response;
use sitegate_api::{EventLine, EventsQuery, NotifyTest};

use crate::api::error::ApiError;
use crate::api::query::ApiQuery;
use crate::api::state::Api;
use crate::api::stream::{Lines, lines};
use crate::api::who::Who;
use crate::events::{Cursor, Events, Next};
use crate::notify;

pub(super) async fn events(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    ApiQuery(query): ApiQuery<EventsQuery>,
) -> Result<Response, ApiError> {
    let invalid =
        |_| ApiError::bad_request("`cursor` is invalid", "pass the `cursor` of a line of /v1/events");
    let cursor: Option<Cursor> = query.cursor.map(|text| text.parse().map_err(invalid)).transpose()?;
    api.look().await?;
    let permit = api.limits.watch(&who).ok_or_else(|| {
        ApiError::unavailable(
            "too many open streams at this member".into(),
            "close one, or ask another member",
        )
    })?;
    let (lines, response) = lines();
    lines.keep_alive_if_asked(&headers);
    tokio::spawn(async move {
        let _permit = permit;
        tokio::select! {
            () = lines.closed() => {}
            () = stream(&api.shared.events, cursor, &lines) => {}
        }
    });
    Ok(response)
}

async fn stream(events: &Events, cursor: Option<Cursor>, lines: &Lines) {
    let (mut cursor, mut missed) = events.resume(cursor).await;
    let mut event = None;
    while lines.write(&EventLine { cursor: cursor.to_string(), missed, event }).await {
        (cursor, missed, event) = match events.after(cursor).await {
            Next::Event(cursor, event) => (cursor, false, Some((*event).clone())),
            Next::Missed(cursor, _) => (cursor, true, None),
        };
    }
}

pub(super) async fn test(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
) -> Result<Json<NotifyTest>, ApiError> {
    // In a task, so that a caller who hangs up does not cut a delivery short.
    let test = tokio::spawn(async move { notify::test(&api.shared, &who.recorded(&headers)).await });
    let busy = || ApiError::unavailable("another test is running".into(), "try again in a few seconds");
    Ok(Json(NotifyTest { receivers: test.await.ok().flatten().ok_or_else(busy)? }))
}
