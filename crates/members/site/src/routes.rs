//! Relays the fence daemon's status through this member's API, because its own socket is only for root and
//! its clients.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::extract::rejection::JsonRejection;
use axum::http::HeaderMap;
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use serde::Deserialize;
use sitegate_api::{FenceHistory, HistoryQuery, SiteIdentity, Successor};
use sitegate_config::Committed;
use sitegate_fence_client::status::{Deadlines, Status};
use sitegate_fence_client::wire::Name;
use sitegate_fence_client::{Client, ClientError};
use sitegate_member::api::{ApiError, ApiQuery, Who};
use sitegate_member::state::shared::Shared;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::nodes::deputies::{FITNESS_HEADER, LACKING_HEADER};
use crate::nodes::{Nodes, hand_over};
use crate::plans;

/// How long the fence daemon may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How many entries of the fence history are returned by default.
const LIMIT_DEFAULT: usize = 200;

/// How many readers' requests run at a time. They use connections that a site daemon needs in order to
/// reconnect.
const AT_ONCE: usize = 4;

/// Relays readers' requests to the fence daemon. Each has its own connection, so that its reply cannot delay
/// the site daemon's events.
#[derive(Clone, Debug)]
struct FenceRelay {
    shared: Arc<Shared>,
    nodes: Arc<Nodes>,
    for_readers: Arc<Semaphore>,
    /// Separate slots for this site's other nodes, whose deadlines would pass if they waited behind readers.
    for_nodes: Arc<Semaphore>,
}

impl FenceRelay {
    async fn ask<T: Send + 'static, A>(
        &self,
        who: &Who,
        ask: impl FnOnce(Client) -> A + Send + 'static,
    ) -> Result<T, ApiError>
    where
        A: Future<Output = Result<T, ClientError>> + Send,
    {
        let places = if matches!(who, Who::Node(_)) { &self.for_nodes } else { &self.for_readers };
        let places = Arc::clone(places);
        let path = self.shared.configuration.get().local.fence_socket.clone();
        // In a separate task, so that the slot stays taken until the fence daemon has answered, even if the
        // caller has gone.
        let asked = async {
            // The semaphore is never closed.
            let place = places.acquire_owned().await;
            tokio::spawn(async move {
                let _place = place;
                ask(Client::open(&path).await?).await
            })
            .await
        };
        match timeout(ANSWER_WITHIN, asked).await {
            Ok(Ok(Ok(answer))) => Ok(answer),
            Ok(Ok(Err(error))) => Err(unavailable(&error.to_string())),
            Ok(Err(_)) | Err(_) => {
                Err(unavailable(&format!("sitegate-fenced did not answer within {ANSWER_WITHIN:?}")))
            }
        }
    }
}

fn unavailable(error: &str) -> ApiError {
    ApiError::unavailable(error.into(), "is sitegate-fenced running on this host?")
}

pub(super) fn router(shared: Arc<Shared>, nodes: Arc<Nodes>, identity: SiteIdentity) -> Router {
    let places = || Arc::new(Semaphore::new(AT_ONCE));
    Router::new()
        .route("/v1/fence/status", get(status))
        .route("/v1/fence/deadlines", get(deadlines))
        .route("/v1/fence/history", get(history))
        .route("/v1/site/successor", post(successor))
        .with_state(FenceRelay {
            shared: Arc::clone(&shared),
            nodes: Arc::clone(&nodes),
            for_readers: places(),
            for_nodes: places(),
        })
        // For another node that is to run this member, too (`sitegate site join`).
        .route("/v1/site/identity", get(async |who| only_for_nodes(who).map(|()| Json(identity))))
        .route("/v1/site/store", get(store).with_state(nodes))
        .route("/v1/site/committed", get(committed).with_state(shared))
}

fn only_for_nodes(Extension(who): Extension<Who>) -> Result<(), ApiError> {
    if matches!(who, Who::Certificate(_)) {
        let hint = "run the command on a node of this site, with the site's own certificate";
        return Err(ApiError::forbidden("only the site's own nodes may share its identity", hint));
    }
    Ok(())
}

/// The store, for the node that becomes the seat once this one has stopped. The reply is empty after five
/// seconds if this seat keeps running.
async fn store(
    State(nodes): State<Arc<Nodes>>,
    who: Extension<Who>,
    ApiQuery(next): ApiQuery<Requester>,
) -> Result<Vec<u8>, ApiError> {
    if !matches!(who, Extension(Who::Node(_))) {
        return Err(ApiError::forbidden("only another node of this site may take over its store", ""));
    }
    Ok(nodes.successors.ask(next.node).await.unwrap_or_default())
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Requester {
    node: String,
}

/// Names the node that gets the active role, if one qualifies.
async fn successor(
    State(FenceRelay { shared, nodes, .. }): State<FenceRelay>,
    who: Extension<Who>,
    body: Result<Json<Successor>, JsonRejection>,
) -> Result<Json<Successor>, ApiError> {
    only_for_nodes(who)?;
    let Json(wanted) = body.map_err(|error| ApiError::bad_request(error.body_text(), ""))?;
    let facts = shared.site();
    let node = nodes.deputies.successor(&facts.nodes, &facts.node, &wanted);
    if let Some(node) = &node {
        hand_over::name_successor(&shared.configuration.get().local, node)
            .map_err(|error| ApiError::unavailable(error.to_string(), "is the runtime directory full?"))?;
    }
    Ok(Json(Successor { node, ..wanted }))
}

/// The stored members and the committed text, for the site's other nodes; `null` if the caller has them.
async fn committed(
    State(shared): State<Arc<Shared>>,
    who: Extension<Who>,
    ApiQuery(Known { tag }): ApiQuery<Known>,
) -> Result<Json<Option<Committed>>, ApiError> {
    only_for_nodes(who)?;
    let configuration = shared.configuration.get();
    Ok(Json(Some(configuration.committed()).filter(|committed| committed.tag() != tag).cloned()))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Known {
    /// [`Committed::tag`] of the last answer.
    tag: String,
}

/// The query of a deputy's poll.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Deputy {
    node: Option<String>,
    #[serde(default)]
    in_step: bool,
}

async fn status(
    State(relay): State<FenceRelay>,
    Extension(who): Extension<Who>,
) -> Result<Json<Status>, ApiError> {
    relay.ask(&who, async move |client| client.status().await).await.map(Json)
}

async fn deadlines(
    State(relay): State<FenceRelay>,
    Extension(who): Extension<Who>,
    ApiQuery(deputy): ApiQuery<Deputy>,
    headers: HeaderMap,
) -> Result<Json<Deadlines>, ApiError> {
    if let (Some(node), Who::Node(_)) = (deputy.node, &who) {
        let plans = headers.get(plans::HEADER).and_then(|value| plans::parse(value.to_str().ok()?));
        let fitness = headers.get(FITNESS_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
        relay.nodes.deputies.ask(&node, deputy.in_step, plans, fitness);
        let lacking = headers.get(LACKING_HEADER).and_then(|value| Name::new(value.to_str().ok()?).ok());
        relay.nodes.deputies.note_lacking(&node, lacking);
    }
    relay.ask(&who, async move |client| client.deadlines().await).await.map(Json)
}

async fn history(
    State(relay): State<FenceRelay>,
    Extension(who): Extension<Who>,
    ApiQuery(question): ApiQuery<HistoryQuery>,
) -> Result<Json<FenceHistory>, ApiError> {
    let resource = question.ticket.map(|name| Name::new(&name)).transpose();
    let resource = resource.map_err(|error| ApiError::bad_request(error.to_string(), ""))?;
    let limit = Some(question.limit.unwrap_or(LIMIT_DEFAULT));
    let entries = relay.ask(&who, async move |client| client.history(resource, limit).await).await?;
    Ok(Json(FenceHistory { entries }))
}
