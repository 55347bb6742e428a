//! What the clusters of both sites know of a ticket's replication.

use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use serde::Deserialize;
use sitegate_fence_client::replication::{self, Replication, Standby};
use sitegate_member::api::ApiQuery;
use sitegate_member::site::PeerClients;
use sitegate_member::state::shared::Shared;
use sitegate_protocol::{MemberId, TicketName};

pub(crate) fn router(shared: Arc<Shared>) -> Router {
    #[derive(Deserialize)]
    struct Query {
        ticket: TicketName,
    }
    let answer = async |State(shared): State<Arc<Shared>>, ApiQuery(Query { ticket })| {
        Json(here(&shared, ticket).await)
    };
    Router::new().route("/v1/site/replication", get(answer)).with_state(shared)
}

/// This site's answer.
pub(super) async fn here(shared: &Shared, ticket: TicketName) -> Replication {
    let socket = shared.configuration.get().local.fence_socket.clone();
    let unanswered =
        |error| Replication::Unanswered { why: format!("the fence daemon does not answer: {error}") };
    replication::of(&socket, ticket).await.unwrap_or_else(unanswered)
}

/// The holder's `answer`, with the word of the standby at `site` if nothing is written any more.
///
/// In protocol A, a primary is demoted without a reply from its peer, and calls a broken link connected for some
/// seconds more. But the peer learns of the demotion only after all writes.
pub(super) async fn confirmed(
    answer: Standby,
    clients: &PeerClients,
    site: Option<MemberId>,
    ticket: &TicketName,
) -> Standby {
    if answer.is_written || answer.behind.is_some() {
        return answer;
    }
    let theirs = async { clients.of(site?)?.replication(ticket.as_str()).await.ok() };
    match theirs.await {
        Some(Replication::Drbd(Standby { behind: None, is_written: false, .. })) => answer,
        _ => Standby {
            behind: Some("the standby's DRBD has not confirmed the last writes".to_owned()),
            ..answer
        },
    }
}
