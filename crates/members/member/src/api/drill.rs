//! The holder's part in `sitegate drill`, and the record that every member keeps of it.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{Extension, State};
use axum::http::HeaderMap;
use sitegate_api::recovery::{DrillOutcome, DrillRecord};
use sitegate_api::{DrillReply, DrillRequest, DrillStep};
use sitegate_config::parse_ticket;
use sitegate_host::text::{one_line, shortened};
use sitegate_journal::content::Drilled;
use sitegate_protocol::{MemberId, Token};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::error::ApiError;
use super::state::{Api, Observed};
use super::who::Who;
use crate::event_loop::{Gone, Request, now};
use crate::journal::{Content, Draft, Moment};

/// How much of each text is recorded.
const TEXT_CHARS_MAX: usize = 400;
/// How long another member may take to accept its copy of a record.
const COPIED_WITHIN: Duration = Duration::from_secs(2);

fn invalid(error: String) -> ApiError {
    ApiError::bad_request(error, "see docs/api.md")
}

pub(super) async fn drill(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    body: Result<Json<DrillRequest>, JsonRejection>,
) -> Result<Json<DrillReply>, ApiError> {
    let Json(DrillRequest { ticket, token, step }) = body.map_err(|error| invalid(error.body_text()))?;
    let ticket = parse_ticket(&ticket).map_err(|error| invalid(error.to_string()))?;
    let state = async || {
        let observed = api.look().await?;
        let local = observed.snapshot.tickets.get(&ticket).and_then(|it| it.view.local.as_ref());
        let unknown = || ApiError::not_found(format!("this member cannot hold {ticket}"), "ask the holder");
        local.map(|local| DrillReply { drill: local.drill }).ok_or_else(unknown)
    };
    let reply = state().await?;
    if let DrillStep::Report { passed, recovered_ms, text } = step {
        let result = Drilled { token: Token(token), passed, recovered_ms };
        write_result(&api, ticket.as_str(), result, &text, &who.recorded(&headers));
        return Ok(Json(reply));
    }
    let gone = |gone: Gone| ApiError::unavailable(gone.to_string(), "try again in a moment");
    api.handle
        .ask(Request::Drill(ticket.clone(), Token(token), step == DrillStep::Begin))
        .await
        .map_err(gone)?;
    api.handle.flush().await.map_err(gone)?;
    state().await.map(Json)
}

/// Writes a record to the journal. One from a command also goes to the other members, so that it outlives this one.
pub(super) async fn record(
    State(api): State<Arc<Api>>,
    Extension(who): Extension<Who>,
    headers: HeaderMap,
    body: Result<Json<DrillRecord>, JsonRejection>,
) -> Result<Json<DrillRecord>, ApiError> {
    let Json(mut record) = body.map_err(|error| invalid(error.body_text()))?;
    let ticket = parse_ticket(&record.ticket).map_err(|error| invalid(error.to_string()))?;
    let (observed, is_original) = (api.look().await?, !who.is_member());
    let Some(terms) = api.shared.configuration.get().formation.tickets.get(&ticket).cloned() else {
        return Err(ApiError::not_found(format!("there is no ticket {ticket}"), "see `sitegate status`"));
    };
    if is_original && record.outcome == DrillOutcome::Unfinished {
        let state = api.outlook(&observed)?.group_state(&observed.snapshot, &ticket);
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        record.loss = if record.is_switchover { state.move_loss } else { state.failover_loss };
        record.objectives = terms.objectives;
        record.config_version = api.status(&observed).config_version;
        (record.expire_ms, record.acquire_after_ms) = (millis(terms.expire), millis(terms.acquire_after));
    }
    if is_original {
        record.by = who.recorded(&headers);
    }
    for text in [&mut record.by, &mut record.from, &mut record.to, &mut record.text] {
        *text = shortened(&one_line(text), TEXT_CHARS_MAX).into_owned();
    }
    write(&api, &record, is_original);
    if is_original {
        copy(&api, &observed, &record).await;
    }
    Ok(Json(record))
}

fn write(api: &Api, record: &DrillRecord, is_original: bool) {
    let DrillRecord { ticket, by, recovered_ms, .. } = record;
    let passed = record.outcome == DrillOutcome::Passed;
    let text = format!("recorded a step of the drill of {ticket} by {by}");
    let draft = Draft::about(ticket, text, Content::Drill(record.clone().into()));
    api.shared.metrics.journal_lost.add(api.journal.write([draft], Moment::new(now())));
    if is_original && record.outcome >= DrillOutcome::Failed && record.way_back.is_none() {
        let result = Drilled { token: Token(record.token), passed, recovered_ms: *recovered_ms };
        write_result(api, ticket, result, &record.text, by);
    }
    if passed {
        api.shared.events.passed_drills.send_modify(|all| {
            all.insert(ticket.clone(), record.began_ms / 1000);
        });
    }
}

/// Writes the holder's line for the history, and counts the drill.
fn write_result(api: &Api, ticket: &str, result: Drilled, text: &str, by: &str) {
    let text = format!("{} (by {by})", shortened(&one_line(text), TEXT_CHARS_MAX));
    let metrics = &api.shared.metrics;
    metrics
        .journal_lost
        .add(api.journal.write([Draft::about(ticket, text, Content::Drilled(result))], Moment::new(now())));
    if result.passed { &metrics.drills_passed } else { &metrics.drills_failed }.add(1);
}

async fn copy(api: &Api, observed: &Observed, record: &DrillRecord) {
    let others =
        api.members(observed).into_iter().filter(|it| it.reachable).filter_map(|it| MemberId::new(it.id));
    let mut sending = JoinSet::new();
    for client in others.filter(|id| *id != api.shared.names.me()).filter_map(|id| api.clients().of(id)) {
        let record = record.clone();
        // A report needs only one copy.
        sending.spawn(async move { drop(timeout(COPIED_WITHIN, client.record_drill(&record)).await) });
    }
    sending.join_all().await;
}
