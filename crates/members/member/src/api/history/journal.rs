//! The journals of this member and the others, entry by entry.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::Json;
use axum::extract::{Path, State};
use axum::response::Response;
use sitegate_api::{History, HistoryQuery};
use sitegate_host::durable::DurableError;
use tokio::time::timeout;
use tracing::warn;

use crate::api::error::ApiError;
use crate::api::query::ApiQuery;
use crate::api::state::Api;
use crate::api::stream::lines;
use crate::journal::{archive, read_all, read_newest};

/// How many entries are returned by default.
const LIMIT_DEFAULT: usize = 200;
/// How many entries are returned at most; `/v1/journal` has them all.
const LIMIT_MAX: usize = 5000;
/// About how much of a journal is sent at once. A write for each line takes several times as long.
const CHUNK_BYTES: usize = 32 << 10;
/// How long another member may take to send the next line of its journal.
const LINE_WITHIN: Duration = Duration::from_secs(15);

pub(super) async fn history(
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

/// The whole journal as it is stored, for `verify`. It is read as fast as the client takes it.
pub(super) async fn journal(State(api): State<Arc<Api>>) -> Response {
    own(api, Part::Journal)
}

/// The whole journal of any reachable member.
pub(super) async fn journal_of(
    State(api): State<Arc<Api>>,
    Path(member): Path<String>,
) -> Result<Response, ApiError> {
    of_member(api, &member, Part::Journal).await
}

/// What any reachable member has kept of the entries before its journal.
pub(super) async fn archive_of(
    State(api): State<Arc<Api>>,
    Path(member): Path<String>,
) -> Result<Response, ApiError> {
    of_member(api, &member, Part::Archive).await
}

#[derive(Clone, Copy)]
enum Part {
    Journal,
    Archive,
}

fn own(api: Arc<Api>, part: Part) -> Response {
    let directory = api.journal.directory();
    let (lines, response) = lines();
    tokio::task::spawn_blocking(move || {
        api.journal.catch_up();
        let mut chunk = String::new();
        let write = |line: String| {
            chunk.extend([if chunk.is_empty() { "" } else { "\n" }, &line]);
            chunk.len() < CHUNK_BYTES || lines.write_blocking(std::mem::take(&mut chunk))
        };
        let read = match part {
            Part::Journal => read_all(&directory, write),
            Part::Archive => archive::read(&directory, SystemTime::UNIX_EPOCH, write),
        };
        if !chunk.is_empty() {
            lines.write_blocking(chunk);
        }
        if let Err(error) = read {
            warn!(%error, source = %error.source, "cannot read the journal");
        }
    });
    response
}

async fn of_member(api: Arc<Api>, member: &str, part: Part) -> Result<Response, ApiError> {
    let names = &api.shared.names;
    let Some(id) = names.id(member) else {
        return Err(ApiError::not_found(format!("no member is named `{member}`"), "see `sitegate status`"));
    };
    if id == names.me() {
        return Ok(own(api, part));
    }
    let unreachable = || ApiError::unavailable(format!("{member} is unreachable"), "ask that member itself");
    let is_reachable = api.members(&api.look().await?).iter().any(|it| it.id == id.get() && it.reachable);
    let client = api.clients().of(id).filter(|_| is_reachable).ok_or_else(unreachable)?;
    let ask = async {
        match part {
            Part::Journal => client.journal().await,
            Part::Archive => client.archive_of(member).await,
        }
    };
    let mut theirs = timeout(LINE_WITHIN, ask).await.ok().and_then(Result::ok).ok_or_else(unreachable)?;
    let (lines, response) = lines();
    tokio::spawn(async move {
        let mut chunk = Vec::new();
        loop {
            match timeout(LINE_WITHIN, theirs.next_bytes()).await {
                Ok(Ok(Some(line))) => chunk.extend(line),
                Ok(Ok(None)) => break,
                _ => return lines.abort().await,
            }
            if chunk.len() >= CHUNK_BYTES && !lines.write_bytes(std::mem::take(&mut chunk)).await {
                return;
            }
        }
        if !chunk.is_empty() {
            lines.write_bytes(chunk).await;
        }
    });
    Ok(response)
}

/// Reads the journal without holding up other requests.
pub(super) async fn in_background<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, DurableError> + Send + 'static,
) -> Result<T, ApiError> {
    let hint = "check the disk under state-dir";
    match tokio::task::spawn_blocking(read).await {
        Ok(Ok(read)) => Ok(read),
        Ok(Err(error)) => Err(ApiError::internal(format!("{error}: {}", error.source), hint)),
        Err(error) => Err(ApiError::internal(format!("reading the journal failed: {error}"), hint)),
    }
}
