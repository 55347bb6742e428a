//! Of two nodes that fence each other, only one may revoke. Each first lists the other's token in one
//! register, by a conditional write, and a listed node cannot add an entry. An entry lapses with its token.

use std::time::Duration;

use sitegate_api::{AttributeWrite, AttributesQuery, RefusalCode, WriteOutcome};
use sitegate_host::errln;
use tokio::time::{Instant, sleep};

use super::nodes::{Node, Nodes, passing};
use sitegate_terminal::failure::Failure;

const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Returns once this node may revoke the lease `token` of `victim`.
pub(super) async fn condemn(nodes: &Nodes, victim: &Node, token: u64) -> Result<(), Failure> {
    // New members get higher IDs, so all nodes agree on the first.
    let register = &nodes.all[0];
    let query = AttributesQuery { site: Some(register.name.clone()) };
    let mut listed_since = None;
    loop {
        let read =
            nodes.client.attributes(&register.ticket, &query).await.map_err(|error| passing(&error))?;
        let entries = read.at(&register.name).ok_or_else(|| passing(&"the member's reply names no site"))?;
        let listed = |id| entries.value(&entry_of(id)).and_then(|token| token.parse::<u64>().ok());
        let write = |id, value: Option<String>| AttributeWrite {
            value,
            if_version: Some(entries.version),
            reason: Some(format!("{} fences {}", nodes.me, victim.name)),
            ..AttributeWrite::set(&register.ticket, &register.name, &entry_of(id), "")
        };
        let own = nodes.own_lease().await?;
        let is_condemned = listed(nodes.my_id) == Some(own.token);
        let next = if is_condemned {
            let since = *listed_since.get_or_insert_with(|| {
                errln!("another node is fencing {}; waiting for its revoke", nodes.me);
                Instant::now()
            });
            if since.elapsed() < Duration::from_millis(own.expire_ms + own.acquire_after_ms) {
                sleep(LOOK_EVERY).await;
                continue;
            }
            // The winner has died before its revoke.
            write(nodes.my_id, None)
        } else if listed(victim.id) >= Some(token) {
            return Ok(());
        } else {
            listed_since = None;
            write(victim.id, Some(token.to_string()))
        };
        match nodes.client.write_attribute(&next).await.map_err(|error| passing(&error))? {
            WriteOutcome::Written { .. } if !is_condemned => return Ok(()),
            WriteOutcome::Written { .. } => listed_since = None,
            WriteOutcome::Refused { code: RefusalCode::VersionMismatch, .. } => {}
            WriteOutcome::Refused { text, .. } | WriteOutcome::Unknown { text } => {
                return Err(passing(&text));
            }
        }
    }
}

/// The attribute for node `id`. IDs are used because 15 long names would not fit in the register.
fn entry_of(id: u8) -> String {
    format!("condemned-{id}")
}
