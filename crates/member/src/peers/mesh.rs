//! All the other members, each on both lanes.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_protocol::{Boot, Frame, MemberId};
use tokio::sync::watch;

use super::inbox::Inbox;
use super::link::{Link, LinkState};
use super::tcp::Pace;
use crate::config::MemberName;
use crate::net::Resolver;
use crate::shared::Shared;
use crate::wire::{self, Lane};

/// The file in the state directory with the last known addresses of the other members.
const ADDRESSES_FILE: &str = "addresses.json";

/// The other members, and the ways to them.
#[derive(Debug)]
pub struct Peers {
    pub(super) shared: Arc<Shared>,
    pub(super) links: BTreeMap<MemberId, Arc<Link>>,
    pub(super) inbox: Inbox,
    pub(super) resolver: Resolver,
    /// Changes with each reload.
    pub(super) reloads: watch::Sender<()>,
}

impl Peers {
    /// Knows all other members and calls none yet.
    #[must_use]
    pub fn new(shared: Arc<Shared>, inbox: Inbox) -> Self {
        let link =
            |(member, name): (MemberId, &MemberName)| (member, Arc::new(Link::new(member, name.clone())));
        let links = shared.names.others().map(link).collect();
        let resolver = Resolver::for_daemon(shared.configuration.get().local.state_dir.join(ADDRESSES_FILE));
        Self { links, inbox, resolver, reloads: watch::Sender::new(()), shared }
    }

    /// Sends a frame, as far as there is a way. Bodies that must not wait go before the rest.
    pub fn send(&self, to: MemberId, sent: Boot, frame: Frame) {
        let Some(link) = self.links.get(&to) else { return };
        let Frame { header, mut bodies } = frame;
        let prompt = bodies.extract_if(.., |body| body.is_prompt()).collect();
        for (lane, bodies) in [(Lane::Pulse, prompt), (Lane::Bulk, bodies)] {
            if bodies.is_empty() {
                continue;
            }
            let both = lane == Lane::Pulse && link.take_both_lanes(&bodies);
            let messages = wire::packets(sent, Frame { header: header.clone(), bodies });
            let count = &self.shared.metrics.lanes[lane];
            count.sent(messages.iter().map(Vec::len));
            if both {
                count.dropped.add(link.outboxes[&lane.other()].put(messages.clone()));
            }
            let way = link.way_for(lane, &messages);
            count.dropped.add(link.outboxes[&way].put(messages));
        }
    }

    /// Call after a reload. If the formation file or our certificate has changed, each connection is replaced once a new one is open.
    pub fn reloaded(&self) {
        self.reloads.send_replace(());
    }

    /// How it stands with each of the others.
    #[must_use]
    pub fn states(&self) -> BTreeMap<MemberId, LinkState> {
        self.links.iter().map(|(id, link)| (*id, link.state())).collect()
    }

    pub(super) fn pace(&self) -> Pace {
        Pace::of(&self.shared.configuration.get().formation)
    }
}
