//! The loop's record of the connected clients.

use std::collections::{BTreeMap, BTreeSet};

use sitegate_fence_client::wire::Name;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::oneshot;
use tracing::warn;

use super::access::Peer;
use super::connection::Outbox;

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) peer: Peer,
    outbox: Outbox,
    cut: oneshot::Sender<()>,
    pub(crate) watches: bool,
    /// Whether the client watches all resources, but without the events for arming, starting and stopping.
    pub(crate) quiet: bool,
    /// Whether the client has subscribed to the findings.
    pub(crate) follows_findings: bool,
    /// The resources whose new deadlines the client also receives.
    pub(crate) watched: BTreeSet<Name>,
    /// Whether the client's process is joining a resource.
    pub(crate) joining: bool,
    /// Whether a test that the client has requested is in progress.
    pub(crate) testing: bool,
    /// How many of the client's status and history queries are pending.
    pub(crate) reading: usize,
    /// Whether the client is waiting for the end of a reload.
    pub(crate) reloading: bool,
    finished: bool,
}

#[derive(Debug)]
pub(crate) struct Clients(BTreeMap<ClientId, Client>);

impl Clients {
    pub(crate) fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn connected(
        &mut self,
        client: ClientId,
        peer: Peer,
        outbox: Outbox,
        cut: oneshot::Sender<()>,
    ) {
        let watched = BTreeSet::new();
        let watches = false;
        let joining = false;
        let testing = false;
        let finished = false;
        let connected = Client {
            peer,
            outbox,
            cut,
            watches,
            quiet: false,
            follows_findings: false,
            watched,
            joining,
            testing,
            reading: 0,
            reloading: false,
            finished,
        };
        self.0.insert(client, connected);
    }

    pub(crate) fn get(&self, client: ClientId) -> Option<&Client> {
        self.0.get(&client)
    }

    pub(crate) fn get_mut(&mut self, client: ClientId) -> Option<&mut Client> {
        self.0.get_mut(&client)
    }

    pub(crate) fn remove(&mut self, client: ClientId) {
        self.0.remove(&client);
    }

    /// Records that the client will send no more requests.
    pub(crate) fn finished(&mut self, client: ClientId) {
        if let Some(connected) = self.0.get_mut(&client) {
            connected.finished = true;
        }
    }

    /// Whether the client will send no more requests, and has none pending.
    pub(crate) fn is_finished(&self, client: ClientId) -> bool {
        self.0
            .get(&client)
            .is_some_and(|c| c.finished && !c.joining && !c.testing && !c.reloading && c.reading == 0)
    }

    /// The resources whose new deadlines any client receives.
    pub(crate) fn all_watched(&self) -> BTreeSet<Name> {
        self.0.values().flat_map(|connected| &connected.watched).cloned().collect()
    }

    /// The clients that `wants` selects.
    pub(crate) fn who(&self, wants: impl Fn(&Client) -> bool) -> Vec<ClientId> {
        self.0.iter().filter(|(_, connected)| wants(connected)).map(|(client, _)| *client).collect()
    }

    /// Sends a line. Returns false, and disconnects the client, if the client does not read.
    pub(crate) fn send(&mut self, client: ClientId, line: String) -> bool {
        let Some(connected) = self.0.get(&client) else { return true };
        if connected.outbox.push(line) {
            return true;
        }
        warn!(?client, "disconnected a client that does not read its replies");
        // The client's session may have ended already.
        let _ = self.0.remove(&client).map(|connected| connected.cut.send(()));
        false
    }
}
