//! The two sites that may hold a replicated ticket.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use sitegate_config::Configuration;
use sitegate_fence_client::wire::Name;

use crate::error::{Error, Result};

/// A pair, as one of its sites sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    /// The ticket that gates being primary.
    pub ticket: String,
    /// This site.
    pub site: String,
    /// The other site.
    pub peer: String,
    /// The host names or addresses of the other site.
    pub peer_hosts: Vec<String>,
    /// The API socket of `sitegated`.
    pub socket: PathBuf,
}

impl Pair {
    /// This site's pair for `ticket`; `None` if the ticket is not in the formation yet, or this site may
    /// never hold it.
    pub fn of(member: &Configuration, ticket: &Name) -> Result<Option<Self>> {
        let me = &member.local.name;
        let Some(terms) = member.formation.tickets.get(ticket).filter(|terms| !terms.never.contains(me))
        else {
            return Ok(None);
        };
        let sites = member.formation.sites();
        let others =
            Vec::from_iter(sites.filter(|site| site.name != *me && !terms.never.contains(&site.name)));
        let [peer] = others[..] else {
            return Err(Error::Blocked(
                "replication needs exactly two sites; list the others in the ticket's `never`".to_owned(),
            ));
        };
        Ok(Some(Self {
            ticket: ticket.to_string(),
            site: me.to_string(),
            peer: peer.name.to_string(),
            peer_hosts: peer.addresses.iter().map(|address| address.host.to_string()).collect(),
            socket: member.local.socket.clone(),
        }))
    }
}
