//! Forwards the tickets' attributes at this site to the fence daemon, which copies them to the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_fence_client::{Client, ClientError};
use sitegate_protocol::{Attributes, TicketName};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::debug;

/// By ticket.
pub(super) type SiteAttributes = BTreeMap<TicketName, Arc<Attributes>>;

/// Sends all attributes, and then their changes, until the returned set is dropped.
pub(super) fn forward(client: Client, current: &watch::Sender<SiteAttributes>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(send_changes(client, current.subscribe()));
    tasks
}

/// Sends one ticket at a time, so that an urgent request waits for one at most.
async fn send_changes(client: Client, mut current: watch::Receiver<SiteAttributes>) {
    let mut sent = SiteAttributes::new();
    loop {
        let mut changed = current.borrow_and_update().clone();
        changed.retain(|ticket, of| sent.get(ticket).is_none_or(|sent| !Arc::ptr_eq(sent, of)));
        for (ticket, attributes) in changed {
            let of = attributes.of.iter().map(|(name, attribute)| (name.clone(), attribute.value.clone()));
            match client.say(ticket.clone(), of.collect()).await {
                Err(ClientError::Closed) => return,
                Err(error) => {
                    debug!(%ticket, %error, "cannot send the ticket's attributes to the fence daemon");
                }
                Ok(()) => {}
            }
            sent.insert(ticket, attributes);
        }
        if current.changed().await.is_err() {
            return;
        }
    }
}
