//! The routes that the page requests. They are private to the page; programs use the members' API.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::{Value, json};
use sitegate_api::{Client, Error, Overall, StartsQuery, StatusQuery, StoryQuery, TicketFilter};
use sitegate_host::clock::unix_ms;
use tokio::sync::{Semaphore, watch};

use crate::cache::Cache;
use crate::command::Allowed;
use crate::follow::Latest;
use crate::refusal::RequestError;
use crate::{assets, runbook};

/// Tickets on one page.
const PAGE_TICKETS: usize = 20;
/// Events in one reply.
const EVENTS_MAX: usize = 500;
/// How long tabs share a page of tickets or an explanation.
const STATUS_FRESH_FOR: Duration = Duration::from_millis(200);
/// How long tabs share a story, for which the member reads the journals of all members.
const STORY_FRESH_FOR: Duration = Duration::from_secs(1);
/// Commands whose progress is relayed at a time.
const COMMANDS_MAX: usize = 4;
/// The longest command, in bytes: a reason of 1000 bytes, all escaped, and two names.
const COMMAND_BYTES_MAX: usize = 8 * 1024;

/// Replies by the fallback address of the member that gave them, and the request's URI.
type Replies = Cache<(Option<String>, String), Result<Arc<Value>, RequestError>>;

struct Shared {
    latest: watch::Receiver<Latest>,
    operate: bool,
    statuses: Replies,
    stories: Replies,
    commands: Arc<Semaphore>,
}

type App = State<Arc<Shared>>;

/// All routes. `access` has checked the token by the time they are matched.
pub(crate) fn router(latest: watch::Receiver<Latest>, operate: bool) -> Router {
    let shared = Shared {
        latest,
        operate,
        statuses: Cache::new(STATUS_FRESH_FOR),
        stories: Cache::new(STORY_FRESH_FOR),
        commands: Arc::new(Semaphore::new(COMMANDS_MAX)),
    };
    Router::new()
        .route("/{token}", get(async |Path(token): Path<String>| Redirect::temporary(&format!("/{token}/"))))
        .route("/{token}/", get(async || asset("index.html")))
        .route("/{token}/{file}", get(async |Path((_, file)): Path<(String, String)>| asset(&file)))
        .route("/{token}/api/overview", get(overview))
        .route("/{token}/api/tickets", get(tickets))
        .route("/{token}/api/explain", get(explain))
        .route("/{token}/api/starts", get(starts))
        .route("/{token}/api/story", get(story))
        .route("/{token}/api/runbook", get(runbook))
        .route("/{token}/api/commands", post(command))
        .layer(DefaultBodyLimit::max(COMMAND_BYTES_MAX))
        .with_state(Arc::new(shared))
}

fn asset(name: &str) -> Result<Response, RequestError> {
    let (media_type, content) =
        assets::find(name).ok_or_else(|| RequestError::new(StatusCode::NOT_FOUND, "no such file"))?;
    Ok(([(CONTENT_TYPE, media_type)], content).into_response())
}

async fn overview(State(shared): App) -> Json<Value> {
    let Latest { reply, chosen, has_fallback, failure } = shared.latest.borrow().clone();
    let overview = json!({
        "status": reply.status,
        "overall": Overall::of(&reply.status),
        "stranded": reply.stranded,
        "now_ms": unix_ms(),
        "failure": failure,
        "chosen": chosen,
        "has_fallback": has_fallback,
        "is_fallback": reply.source.fallback_address.is_some(),
        "is_host_certificate": reply.source.is_read_only,
        "operate": shared.operate,
    });
    aged(reply.received.elapsed(), &overview)
}

#[derive(Deserialize)]
struct Selection {
    ticket: Option<String>,
    holder: Option<String>,
    state: Option<TicketFilter>,
    after: Option<String>,
}

async fn tickets(State(shared): App, uri: Uri, Query(selection): Query<Selection>) -> Response {
    let Selection { ticket, holder, state, after } = selection;
    let query = StatusQuery { ticket, holder, state, after, ..StatusQuery::first(PAGE_TICKETS) };
    let page = |client: Client| async move {
        let status = client.status(&query).await?;
        Ok(json!({ "tickets": status.tickets, "more": status.more }))
    };
    shared.relay(&shared.statuses, &uri, page).await
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

async fn explain(State(shared): App, uri: Uri, Query(Named { name }): Query<Named>) -> Response {
    shared.relay(&shared.statuses, &uri, |client| async move { client.explain(&name).json().await }).await
}

async fn starts(State(shared): App, uri: Uri, Query(query): Query<StartsQuery>) -> Response {
    let starts = |client: Client| async move { Ok(json!(client.group_starts(&query).await?)) };
    shared.relay(&shared.statuses, &uri, starts).await
}

async fn story(State(shared): App, uri: Uri, Query(query): Query<StoryQuery>) -> Response {
    let query = StoryQuery { limit: Some(EVENTS_MAX), ..query };
    let story = |client: Client| async move {
        let story = client.story(&query).await?;
        let is_truncated = story.events.len() >= EVENTS_MAX;
        Ok(json!({ "events": story.events, "missing": story.missing, "is_truncated": is_truncated }))
    };
    shared.relay(&shared.stories, &uri, story).await
}

async fn runbook(Query(Named { name }): Query<Named>) -> Json<Value> {
    aged(Duration::ZERO, &json!({ "markdown": runbook::find(&name) }))
}

async fn command(State(shared): App, body: Bytes) -> Result<Response, RequestError> {
    let read_only = |error, hint| Err(RequestError::new(StatusCode::FORBIDDEN, error).hint(hint));
    if !shared.operate {
        return read_only("the dashboard is read-only", "start it with --operate");
    }
    let command = Allowed::parse(&body)?;
    let source = shared.latest.borrow().reply.source.clone();
    if source.is_read_only {
        return read_only(
            "the dashboard is read-only while this host's member is down",
            "run the command on another member, or start the dashboard with --member and an operator's certificate",
        );
    }
    let running = Arc::clone(&shared.commands).try_acquire_owned().map_err(|_| {
        RequestError::new(
            StatusCode::TOO_MANY_REQUESTS,
            format!("{COMMANDS_MAX} commands are already running"),
        )
        .hint("wait for one of them to finish")
    })?;
    let progress = command.send(&source.client, running).await?;
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], progress).into_response())
}

impl Shared {
    /// Answers from `cache`, or with `request` to the current member. If another member takes over meanwhile,
    /// that one is asked.
    async fn relay<F: Future<Output = Result<Value, Error>>>(
        &self,
        cache: &Replies,
        uri: &Uri,
        request: impl FnOnce(Client) -> F + Clone,
    ) -> Response {
        let mut latest = self.latest.clone();
        loop {
            let source = latest.borrow().reply.source.clone();
            let address = source.fallback_address;
            let pending = request.clone()(source.client);
            let reply = async { Ok(Arc::new(pending.await?)) };
            tokio::select! {
                (age, reply) = cache.get((address.clone(), uri.to_string()), reply) => {
                    return reply.map(|value| aged(age, &value)).into_response();
                }
                true = async { latest.wait_for(|now| now.reply.source.fallback_address != address).await.is_ok() } => {}
            }
        }
    }
}

/// Wraps a reply with its age, so that the page can detect stale data and correct its countdowns.
fn aged(age: Duration, value: &Value) -> Json<Value> {
    Json(json!({ "age_ms": age.as_millis(), "value": value }))
}
