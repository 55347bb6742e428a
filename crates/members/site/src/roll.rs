//! The route for the deputies of a site without a cluster manager. The fence daemon keeps the roll; this only
//! passes reports on.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::extract::{DefaultBodyLimit, State};
use axum::http::HeaderMap;
use axum::routing::post;
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use sitegate_api::ROLL_PATH;
use sitegate_fence_client::ClientError;
use sitegate_fence_client::roll::{self, Answer, Reply, Report, Request};
use sitegate_member::api::ApiError;
use sitegate_member::state::shared::Shared;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::warn;

use crate::node::config::is_node_name;

pub(crate) mod twins;

use twins::{ReportDecision, Twins};

/// Longer than the fence daemon waits for its disk.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// How many reports are at the fence daemon at a time. Those that share a write of the roll must not take all
/// of its connections.
const AT_ONCE: usize = 8;

/// The seat's reply to a deputy.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SeatAnswer {
    /// The formation's `max-clock-drift`.
    pub(crate) drift_ppm: u32,
    pub(crate) answer: Answer,
}

type Route = (Arc<Shared>, Arc<Semaphore>, Arc<Mutex<Twins>>);

pub(super) fn router(shared: Arc<Shared>) -> Router {
    // The API has limited the body already.
    let route = post(report).layer(DefaultBodyLimit::disable());
    Router::new().route(ROLL_PATH, route).with_state((
        shared,
        Arc::new(Semaphore::new(AT_ONCE)),
        Arc::default(),
    ))
}

async fn report(
    State((shared, places, twins)): State<Route>,
    headers: HeaderMap,
    body: axum::body::Bytes,
) -> Result<Json<SeatAnswer>, ApiError> {
    let invalid = |why| ApiError::bad_request(why, "run the same release on the nodes and the seat");
    let report: Report = serde_json::from_slice(&body).map_err(|error| invalid(error.to_string()))?;
    if !is_node_name(&report.node.name) {
        return Err(invalid("the node's name is not a host name".to_owned()));
    }
    let instance = headers.get(twins::HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
    let hear = |instance| {
        twins.lock().unwrap_or_else(PoisonError::into_inner).hear(Instant::now(), &report.node, instance)
    };
    match instance.map_or(ReportDecision::Accept, hear) {
        ReportDecision::Accept => {}
        ReportDecision::Wait => {
            let why =
                "this node has reported from another host or boot, which may still run a ticket".to_owned();
            return Err(ApiError::unavailable(why, "the deputy tries again"));
        }
        ReportDecision::Twin => {
            let why = format!(
                "two hosts report as {}, with one identity: one is a copy of the other",
                report.node.name
            );
            warn!("{why}; the copy takes a new identity");
            return Err(ApiError::unprocessable(why, "give each host its own name"));
        }
    }
    let configuration = shared.configuration.get();
    let node = report.node.clone();
    let asked = async {
        let _place = places.acquire().await;
        match roll::ask(&configuration.local.fence_socket, &Request::Report(report)).await? {
            Reply::Answer(answer) => Ok(answer),
            _ => Err(ClientError::Unexpected),
        }
    };
    let unavailable = |why| ApiError::unavailable(why, "see the log of the seat's sitegate-fenced");
    let answer = timeout(ANSWER_WITHIN, asked)
        .await
        .map_err(|_| unavailable("sitegate-fenced does not answer".into()))?;
    let answer = answer.map_err(|error| unavailable(error.to_string()))?;
    twins.lock().unwrap_or_else(PoisonError::into_inner).answered(Instant::now(), &node, &answer);
    Ok(Json(SeatAnswer { drift_ppm: configuration.formation.max_clock_drift.ppm(), answer }))
}
