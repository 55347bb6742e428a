//! The site name `other` in a move from a workstation.

use std::collections::BTreeSet;

use sitegate_api::{Command as Kind, CommandRequest};
use sitegate_protocol::TicketName;

use crate::api::error::ApiError;
use crate::api::state::Api;

/// The one site that holds none of the tickets of `asked`, if that is a move to `other`.
pub(super) async fn target_of_move(api: &Api, asked: &CommandRequest) -> Result<Option<String>, ApiError> {
    let names = &api.shared.names;
    if asked.command != Kind::Move || asked.site.as_deref() != Some("other") || names.id("other").is_some() {
        return Ok(None);
    }
    let chosen = if asked.tickets.is_empty() {
        asked.ticket.as_deref().and_then(|name| TicketName::new(name).ok()).into_iter().collect()
    } else {
        api.choose(asked).await?
    };
    let snapshot = api.look().await?.snapshot;
    let mut sites: BTreeSet<_> = api.shared.settings.get().sites().collect();
    for ticket in chosen.iter().filter_map(|name| snapshot.tickets.get(name)) {
        // A request that is repeated at another member must not move the ticket back.
        let written =
            ticket.view.intent.as_ref().filter(|it| it.request != 0 && Some(it.request) == asked.request);
        match written.and_then(|intent| intent.wanted.preferred()?) {
            Some(target) => return Ok(Some(names.name(target))),
            None => sites.retain(|site| Some(*site) != snapshot.holder(ticket)),
        }
    }
    Ok(sites.pop_first().filter(|_| sites.is_empty()).map(|site| names.name(site)))
}
