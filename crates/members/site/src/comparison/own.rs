//! This site's report, and the route on which the other sites get it.

use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Json, Router};
use serde::Deserialize;
use sitegate_api::ProblemId;
use sitegate_fence_client::ClientError;
use sitegate_fence_client::facts::{self, Fact, Report};
use sitegate_member::api::{ApiError, ApiQuery, Who};
use sitegate_member::state::shared::Shared;
use sitegate_member::tls::Principal;
use sitegate_protocol::TicketName;

/// Bounds the system calls for one report.
const ADDRESSES_MAX: usize = 1000;

pub(crate) fn router(shared: Arc<Shared>) -> Router {
    Router::new().route("/v1/site/facts", get(answer)).with_state(shared)
}

#[derive(Deserialize)]
struct Query {
    ticket: TicketName,
}

/// A digest would let a viewer or an arbitrator test guesses of a file's contents.
async fn answer(
    State(shared): State<Arc<Shared>>,
    Extension(who): Extension<Who>,
    ApiQuery(Query { ticket }): ApiQuery<Query>,
) -> Result<Json<Report>, ApiError> {
    if shared
        .configuration
        .get()
        .formation
        .sites()
        .all(|site| who != Who::Certificate(Principal::Member(site.name.clone())))
    {
        return Err(ApiError::forbidden(
            "only another site may read this site's facts",
            "`sitegate status` names the differences",
        ));
    }
    let found = report(&shared, ticket, BTreeSet::new()).await;
    found.map(Json).map_err(|error| ApiError::unavailable(error.to_string(), "try again in a moment"))
}

pub(super) async fn report(
    shared: &Shared,
    ticket: TicketName,
    ports: BTreeSet<u16>,
) -> Result<Report, ClientError> {
    let configuration = shared.configuration.get();
    let mut report = facts::report(&configuration.local.fence_socket, ticket.clone(), ports).await?;
    let own = configuration.formation.sites().filter(|site| site.name == configuration.local.name);
    report.own_names.extend(own.flat_map(|site| &site.addresses).map(|it| it.host.to_string()));
    report
        .own_names
        .extend(std::fs::read_to_string("/proc/sys/kernel/hostname").map(|it| it.trim().to_owned()));
    let site = shared.site();
    let named = site
        .findings
        .iter()
        .filter(|it| it.id == ProblemId::SitesDiffer && it.ticket.as_ref() == Some(&ticket));
    report.named.extend(named.map(|it| it.detail.clone()));
    let texts = report.facts.values().flat_map(|fact| match fact {
        Fact::Rules { lines, .. } => Vec::from_iter(lines),
        Fact::Values { values, .. } => values.values().collect(),
        _ => Vec::new(),
    });
    let addresses =
        BTreeSet::from_iter(texts.flat_map(|text| text.split(' ')).flat_map(str::parse::<IpAddr>));
    report
        .own_names
        .extend(addresses.into_iter().take(ADDRESSES_MAX).filter(|it| is_own(*it)).map(|it| it.to_string()));
    Ok(report)
}

/// Asks the routing table, and sends nothing. With `ip_nonlocal_bind`, a bind alone would prove nothing.
fn is_own(address: IpAddr) -> bool {
    let socket = UdpSocket::bind(if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" });
    let source = socket.and_then(|socket| socket.connect((address, 1)).and_then(|()| socket.local_addr()));
    !address.is_loopback() && source.is_ok_and(|it| it.ip() == address)
}
