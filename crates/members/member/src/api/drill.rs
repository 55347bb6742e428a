//! `POST /v1/drill`: the holder's part in `sitegate drill`.

use std::sync::Arc;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use sitegate_api::{DrillReply, DrillRequest, DrillStep};
use sitegate_config::parse_ticket;
use sitegate_host::text::{one_line, shortened};
use sitegate_journal::content::Drilled;
use sitegate_protocol::Token;

use super::error::ApiError;
use super::state::Api;
use super::who::Who;
use crate::event_loop::{Gone, Request, now};
use crate::journal::{Content, Draft, Moment};

/// How much of a result's text is recorded.
const TEXT_CHARS_MAX: usize = 400;

pub(super) async fn drill(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    body: Result<Json<DrillRequest>, JsonRejection>,
) -> Result<Json<DrillReply>, ApiError> {
    let invalid = |error| ApiError::bad_request(error, "see docs/api.md");
    let Json(DrillRequest { ticket, token, step }) = body.map_err(|error| invalid(error.body_text()))?;
    let ticket = parse_ticket(&ticket).map_err(|error| invalid(error.to_string()))?;
    let token = Token(token);
    let state = async || {
        let observed = api.look().await?;
        let local = observed.snapshot.tickets.get(&ticket).and_then(|it| it.view.local.as_ref());
        let unknown = || ApiError::not_found(format!("this member cannot hold {ticket}"), "ask the holder");
        local.map(|local| DrillReply { drill: local.drill }).ok_or_else(unknown)
    };
    state().await?;
    if let DrillStep::Report { passed, recovered_ms, text } = step {
        let text = format!("{} (by {})", shortened(&one_line(&text), TEXT_CHARS_MAX), who.recorded(&headers));
        let content = Content::Drilled(Drilled { token, passed, recovered_ms });
        let draft = Draft { ticket: Some(ticket.to_string()), member: None, text, content };
        let metrics = &api.shared.metrics;
        metrics.journal_lost.add(api.journal.write(vec![draft], Moment::new(now())));
        if passed { &metrics.drills_passed } else { &metrics.drills_failed }.add(1);
    } else {
        let gone = |gone: Gone| ApiError::unavailable(gone.to_string(), "try again in a moment");
        api.handle
            .ask(Request::Drill(ticket.clone(), token, step == DrillStep::Begin))
            .await
            .map_err(gone)?;
        api.handle.flush().await.map_err(gone)?;
    }
    state().await.map(Json)
}
