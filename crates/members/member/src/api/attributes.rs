//! `GET /v1/attributes/TICKET`: a quorum read of a ticket's attributes.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use sitegate_api::{AttributesQuery, SiteAttributes, TicketAttributes};
use sitegate_config::parse_ticket;
use sitegate_protocol::{Command, CommandRefusal, Done, MemberId, Reply, TicketName};
use tokio::task::JoinSet;

use super::commands;
use super::conditions::attributes_at;
use super::error::ApiError;
use super::query::ApiQuery;
use super::state::Api;

pub(super) async fn read(
    State(api): State<Arc<Api>>,
    Path(ticket): Path<String>,
    ApiQuery(query): ApiQuery<AttributesQuery>,
) -> Result<Json<TicketAttributes>, ApiError> {
    let ticket = parse_ticket(&ticket)
        .map_err(|error| ApiError::bad_request(error.cause(), "`sitegate status --all` lists the tickets"))?;
    let sites: Vec<MemberId> = match &query.site {
        Some(name) => vec![commands::site(name, &api.shared.names)?],
        None => api.shared.settings.get().sites().collect(),
    };
    let reads: JoinSet<_> =
        sites.into_iter().map(|site| read_site(Arc::clone(&api), ticket.clone(), site)).collect();
    let mut sites = reads.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    sites.sort_by_key(|read| api.shared.names.id(&read.site));
    Ok(Json(TicketAttributes { ticket: ticket.to_string(), sites }))
}

async fn read_site(api: Arc<Api>, ticket: TicketName, site: MemberId) -> Result<SiteAttributes, ApiError> {
    let reply = api.ask_once(Command::ReadAttributes(ticket, site)).await?;
    let site = api.shared.names.name(site);
    match reply {
        Some(Reply::Done(Done::Attributes(read, token))) => Ok(SiteAttributes {
            version: read.version,
            token: token.map(|token| token.0),
            attributes: attributes_at(&site, &read),
            site,
        }),
        Some(Reply::Refused(CommandRefusal::NotASite(_))) => Err(ApiError::bad_request(
            format!("{site} is an arbitrator and has no attributes"),
            "name a site",
        )),
        other => Err(api.unread(other.as_ref()).await),
    }
}
