//! The links to all other members, each on both lanes.

use std::collections::BTreeMap;
use std::sync::Arc;

use sitegate_assess::PeerReport;
use sitegate_protocol::{Boot, Frame, MemberId};
use tokio::sync::watch;

use super::handshake::version_oldest;
use super::inbox::Inbox;
use super::link::{Link, LinkState};
use super::tcp::Pace;
use crate::net::Resolver;
use crate::state::live::Live;
use crate::state::metrics::{RoundTripScale, Times};
use crate::state::shared::Shared;
use crate::wire::{self, Lane, VERSION_CHANGES, VERSION_CONDITIONS, VERSION_HAND_BACK};

/// The file in the state directory with the last known addresses of the other members.
const ADDRESSES_FILE: &str = "addresses.json";

/// The links to all other members.
#[derive(Debug)]
pub struct Peers {
    pub(super) shared: Arc<Shared>,
    pub(super) links: Live<BTreeMap<MemberId, Arc<Link>>>,
    pub(super) inbox: Inbox,
    pub(super) resolver: Resolver,
    /// Changes with each reload.
    pub(super) reloads: watch::Sender<()>,
    /// This member's report; `None` until the first assessment.
    pub(super) report: watch::Sender<Option<Arc<PeerReport>>>,
}

impl Peers {
    /// Creates the links to all other members, without connecting yet.
    #[must_use]
    pub fn new(shared: Arc<Shared>, inbox: Inbox) -> Self {
        let resolver = Resolver::for_daemon(shared.configuration.get().local.state_dir.join(ADDRESSES_FILE));
        let peers = Self {
            links: Live::new(BTreeMap::new()),
            inbox,
            resolver,
            reloads: watch::Sender::new(()),
            report: watch::Sender::default(),
            shared,
        };
        peers.renew_links();
        peers
    }

    /// Makes the links match the configuration, and returns the new ones. A retired member has none.
    pub(super) fn renew_links(&self) -> Vec<Arc<Link>> {
        let ours = self.shared.configuration.get();
        let mut before = BTreeMap::clone(&self.links.get());
        let mut links = BTreeMap::new();
        let mut new = Vec::new();
        for member in
            ours.formation.members.iter().filter(|member| *member != ours.me() && !ours.is_retired())
        {
            let id = member.member_id();
            let still_fits = |link: &Arc<Link>| {
                link.name == member.name && link.wire().is_none_or(|wire| wire >= version_oldest(&ours))
            };
            let kept = if before.get(&id).is_some_and(still_fits) { before.remove(&id) } else { None };
            let link = kept.unwrap_or_else(|| {
                let link = Arc::new(Link::new(id, member.name.clone()));
                new.push(Arc::clone(&link));
                link
            });
            links.insert(id, link);
        }
        self.links.swap(links);
        before.values().for_each(|link| link.close());
        new
    }

    pub(super) fn link(&self, member: MemberId) -> Option<Arc<Link>> {
        self.links.get().get(&member).cloned()
    }

    /// Queues a frame for a member, if it has a link. Urgent bodies go before the rest.
    pub fn send(&self, to: MemberId, sent: Boot, frame: Frame) {
        let Some(link) = self.link(to) else { return };
        let Frame { header, mut bodies } = frame;
        bodies.retain(|body| !body.is_of_changing_formation() || link.wire() >= Some(VERSION_CHANGES));
        bodies.retain(|body| !body.needs_version_5() || link.wire() >= Some(VERSION_CONDITIONS));
        bodies.retain(|body| !body.needs_version_7() || link.wire() >= Some(VERSION_HAND_BACK));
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

    /// The state of the link to each other member.
    #[must_use]
    pub fn states(&self) -> BTreeMap<MemberId, LinkState> {
        let rtt_max = self.shared.configuration.get().formation.rtt_max;
        self.links.get().iter().map(|(id, link)| (*id, link.state(rtt_max))).collect()
    }

    /// Sends `report` to all members, unless they have it already.
    pub fn report(&self, report: Arc<PeerReport>) {
        self.report.send_if_modified(|sent| sent.replace(Arc::clone(&report)) != Some(report));
    }

    /// The round-trip times to each other member, by name.
    #[must_use]
    pub fn round_trips(&self) -> Vec<(String, Arc<Times<RoundTripScale>>)> {
        self.links.get().values().map(|link| (link.name.to_string(), Arc::clone(&link.histogram))).collect()
    }

    /// Looks up the names of the other members in the background.
    pub fn look_up(&self) {
        let configuration = self.shared.configuration.get();
        let others = configuration.formation.members.iter().filter(|it| it.name != configuration.local.name);
        let addresses: Vec<_> = others.flat_map(|member| configuration.addresses_of(member)).collect();
        self.resolver.track(addresses.iter());
    }

    /// Looks up the addresses of members, and remembers the last known ones.
    #[must_use]
    pub const fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    pub(super) fn pace(&self) -> Pace {
        Pace::of(&self.shared.configuration.get().formation)
    }
}
