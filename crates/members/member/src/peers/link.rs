//! The connections with one member, in both directions.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use sitegate_api::LinkFault;
use sitegate_assess::PeerReport;
use sitegate_config::MemberName;
use sitegate_protocol::{Body, MemberId};
use tokio::sync::{Notify, watch};

use super::heartbeats::Heartbeats;
use super::outbox::Outbox;
use super::round_trips::{RoundTrips, Slowness};
use crate::net::PACKET_BYTES_SMALL;
use crate::peers::repeats::Repeats;
use crate::state::metrics::{RoundTripScale, Times};
use crate::wire::{Extras, Lane, VERSION_REPORTS};

/// The largest message that may take the pulse lane while the bulk lane is down, in bytes. Votes and commands
/// fit, lists do not.
const DETOUR_BYTES_MAX: usize = 4096;

/// How long a reachable member may take to connect back before the link counts as one-way. It retries every
/// few seconds.
const ONE_WAY_AFTER: Duration = Duration::from_secs(7);

/// The last report on each open connection from the member, by its number, with the boot of the sender's host.
type Reports = BTreeMap<u64, (Arc<PeerReport>, u128)>;

/// The connections with one member, in both directions.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) member: MemberId,
    pub(super) name: MemberName,
    pub(super) outboxes: BTreeMap<Lane, Outbox>,
    state: Mutex<LinkState>,
    reports: Mutex<Reports>,
    heartbeats: Mutex<Heartbeats>,
    round_trips: Mutex<RoundTrips>,
    pub(super) histogram: Arc<Times<RoundTripScale>>,
    /// Notified when the member connects to us, so that we connect back at once.
    pub(super) shown: BTreeMap<Lane, Notify>,
    /// The numbers of the member's connections to us. There are several while one replaces another, or if two
    /// hosts have the same name. The protocol knows which host is right.
    pub(super) called: BTreeMap<Lane, watch::Sender<BTreeSet<u64>>>,
    /// Where the latest connection on the bulk lane leads, if the member there answers probes.
    pub(super) path: watch::Sender<Option<SocketAddr>>,
    /// Limits log lines about our refusals of the member.
    pub(super) refusals: Mutex<Repeats>,
    is_closed: watch::Sender<bool>,
}

/// The state of the connections with one member.
#[derive(Clone, Debug, Default)]
pub struct LinkState {
    /// The lanes on which this member reaches the peer.
    pub calling: BTreeMap<Lane, Calling>,
    /// Whether the peer reaches this member on the pulse lane.
    pub called: bool,
    /// The later of two moments: when this member began to reach the peer, and when the peer stopped reaching
    /// this member.
    pub one_way_since: Option<Instant>,
    /// The digest of the peer's formation file, as of its last hello or answer.
    pub configuration: Option<[u8; 32]>,
    /// The validity of the peer's certificate.
    pub certificate: Option<crate::tls::Validity>,
    /// Why the two members refuse each other, if they do.
    pub refused: Option<String>,
    /// The kind of the last failure to connect, until a handshake succeeds.
    pub fault: Option<LinkFault>,
    /// The member's versions, as of its last hello or answer.
    pub version: Option<Version>,
    /// Set if the path to the peer drops large packets.
    pub black_hole: Option<BlackHole>,
    /// When the peer's last frame arrived, whether or not the loop has handled it.
    pub heard: Option<Instant>,
    /// The fastest recent round trip.
    pub round_trip: Option<Duration>,
    /// Set if round trips exceed `rtt-max`.
    pub slowness: Option<Slowness>,
    /// When a connection to the peer was last replaced because it had gone silent.
    pub replaced_silent: Option<Instant>,
    /// The peer's last report.
    pub report: Option<Arc<PeerReport>>,
    /// The boot of the host that sent the report.
    pub report_boot: u128,
}

/// A member's versions of the wire and of the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// The version of the wire that it speaks with us.
    pub wire: u16,
    /// The version of its program, which version 1 of the wire does not carry.
    pub release: Option<String>,
}

impl Version {
    /// The versions that a handshake has agreed on and carried.
    #[must_use]
    pub fn new(wire: u16, extras: Option<Extras>) -> Self {
        Self { wire, release: extras.map(|extras| extras.release) }
    }
}

/// A path that drops large packets without an ICMP error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlackHole {
    /// The packets of members are small enough to pass.
    Avoided,
    /// Even the members' small packets are dropped.
    Blocking,
}

impl BlackHole {
    /// The warning about the path to `member`.
    #[must_use]
    pub fn warning(self, member: &str) -> String {
        let impact = match self {
            Self::Avoided => format!(
                "members get through with packets of {PACKET_BYTES_SMALL} bytes, but other traffic may hang"
            ),
            Self::Blocking => "heartbeats get through, but a failover of many tickets would hang".to_owned(),
        };
        format!("the path to {member} drops large packets: {impact}; correct the MTU, or let ICMP through")
    }
}

/// The state of our connection to a member on one lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Calling {
    /// The connection is open.
    Connected,
    /// A connection from before a reload is open. A new one cannot be opened, for this reason.
    Outdated(String),
    /// Connecting has failed, for this reason.
    Failed(String),
}

impl LinkState {
    /// Whether the connections in both directions are open.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.reaches_on(Lane::Pulse) && self.called
    }

    fn reaches_on(&self, lane: Lane) -> bool {
        matches!(self.calling.get(&lane), Some(Calling::Connected | Calling::Outdated(_)))
    }

    /// Whether we reach the member and it has not reached us, for longer than connecting takes.
    #[must_use]
    pub fn is_one_way(&self) -> bool {
        self.reaches_on(Lane::Pulse)
            && !self.called
            && self.one_way_since.is_some_and(|since| since.elapsed() > ONE_WAY_AFTER)
    }

    /// Why this member cannot reach the peer, if it cannot.
    #[must_use]
    pub fn failure(&self) -> Option<&str> {
        self.calling.values().find_map(|calling| match calling {
            Calling::Failed(why) => Some(why.as_str()),
            Calling::Connected | Calling::Outdated(_) => None,
        })
    }

    /// Why a connection from before a reload cannot be replaced, if so.
    #[must_use]
    pub fn outdated(&self) -> Option<&str> {
        self.calling.values().find_map(|calling| match calling {
            Calling::Outdated(why) => Some(why.as_str()),
            Calling::Connected | Calling::Failed(_) => None,
        })
    }
}

impl Link {
    pub(super) fn new(member: MemberId, name: MemberName) -> Self {
        Self {
            member,
            name,
            outboxes: Lane::ALL.map(|lane| (lane, Outbox::new(lane))).into(),
            state: Mutex::default(),
            reports: Mutex::default(),
            heartbeats: Mutex::default(),
            round_trips: Mutex::default(),
            histogram: Arc::default(),
            shown: Lane::ALL.map(|lane| (lane, Notify::new())).into(),
            called: Lane::ALL.map(|lane| (lane, watch::Sender::default())).into(),
            path: watch::Sender::default(),
            refusals: Mutex::default(),
            is_closed: watch::Sender::default(),
        }
    }

    /// Ends the link's connections and tasks.
    pub(super) fn close(&self) {
        self.is_closed.send_replace(true);
    }

    /// Runs `work` until it ends or the link is closed.
    pub(super) async fn while_open(&self, work: impl Future<Output = ()>) {
        let mut is_closed = self.is_closed.subscribe();
        tokio::select! {
            biased;
            _ = is_closed.wait_for(|is_closed| *is_closed) => {}
            () = work => {}
        }
    }

    /// The version of the wire as of the last handshake that succeeded.
    pub(super) fn wire(&self) -> Option<u16> {
        self.with_state(|state| state.version.as_ref().map(|version| version.wire))
    }

    pub(super) fn set_calling(&self, lane: Lane, calling: Calling) {
        self.with_state(|state| {
            if !state.reaches_on(lane) && calling == Calling::Connected {
                state.one_way_since = Some(Instant::now());
            }
            state.calling.insert(lane, calling);
        });
    }

    /// Records a handshake that has succeeded, in either direction.
    pub(super) fn welcomed(&self, configuration: [u8; 32], version: Version) {
        self.refusals.lock().unwrap_or_else(PoisonError::into_inner).succeeded();
        if self.wire() > Some(version.wire) {
            // The member was downgraded, and may be unable to read the queued messages.
            self.outboxes.values().for_each(Outbox::clear);
        }
        self.with_state(|state| {
            state.report.take_if(|_| version.wire < VERSION_REPORTS);
            state.configuration = Some(configuration);
            state.version = Some(version);
            state.refused = None;
            state.fault = None;
        });
    }

    /// Records the report that `connection` has brought from a host in the boot `boot`.
    pub(super) fn reported(&self, report: PeerReport, connection: u64, boot: u128) {
        self.change_reports(|reports| drop(reports.insert(connection, (Arc::new(report), boot))));
    }

    /// Records that `connection` from the member has ended.
    pub(super) fn ended(&self, connection: u64) {
        self.change_reports(|reports| drop(reports.remove(&connection)));
        self.with_state(|state| state.one_way_since = Some(Instant::now()));
    }

    /// The newest open connection's report counts. A replaced connection still delivers what it holds, and a daemon
    /// does not repeat its report when a second one with its name has come and gone.
    fn change_reports(&self, change: impl FnOnce(&mut Reports)) {
        let mut reports = self.reports.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut reports);
        if let Some((report, boot)) = reports.values().next_back() {
            self.with_state(|state| (state.report, state.report_boot) = (Some(Arc::clone(report)), *boot));
        }
    }

    pub(super) fn measured(&self, round_trip: Duration) {
        self.histogram.took(round_trip);
        self.round_trips.lock().unwrap_or_else(PoisonError::into_inner).add(Instant::now(), round_trip);
    }

    pub(super) fn state(&self, rtt_max: Duration) -> LinkState {
        let (round_trip, slowness) = {
            let round_trips = self.round_trips.lock().unwrap_or_else(PoisonError::into_inner);
            (round_trips.fastest(), round_trips.slowness(Instant::now(), rtt_max))
        };
        let called = !self.called[&Lane::Pulse].borrow().is_empty();
        LinkState { called, round_trip, slowness, ..self.with_state(|state| state.clone()) }
    }

    /// The lane for these messages: their own, or the other while theirs is down. At 50 % packet loss, one of
    /// the two is down most of the time. Large messages wait, because they would hold up the pulse lane.
    pub(super) fn way_for(&self, lane: Lane, messages: &[Vec<u8>]) -> Lane {
        let other = lane.other();
        let instead = self.with_state(|state| !state.reaches_on(lane) && state.reaches_on(other));
        let small = messages.iter().map(Vec::len).sum::<usize>() <= DETOUR_BYTES_MAX;
        if instead && (small || other == Lane::Bulk) { other } else { lane }
    }

    /// Whether these prompt messages should take the bulk lane too.
    pub(super) fn take_both_lanes(&self, bodies: &[Body]) -> bool {
        let both = self.with_heartbeats(|heartbeats| heartbeats.take_both_lanes(bodies));
        both && self.with_state(|state| Lane::ALL.iter().all(|lane| state.reaches_on(*lane)))
    }

    /// Records that the member's `bodies` have arrived on `lane`.
    pub(super) fn heard(&self, bodies: &[Body], lane: Lane) {
        self.with_state(|state| state.heard = Some(Instant::now()));
        if let Some(round_trip) = self.with_heartbeats(|heartbeats| heartbeats.heard(bodies, lane)) {
            self.measured(round_trip);
        }
    }

    fn with_heartbeats<T>(&self, look: impl FnOnce(&mut Heartbeats) -> T) -> T {
        look(&mut self.heartbeats.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn with_state<T>(&self, look: impl FnOnce(&mut LinkState) -> T) -> T {
        look(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_of_a_second_daemon_ends_with_its_connection() {
        let link = Link::new(MemberId::new(2).unwrap(), "lyon".parse().unwrap());
        let report = |presence| PeerReport { presence, ..crate::example::report() };
        let shown = || link.with_state(|state| state.report.as_ref().map(|it| it.presence));
        link.reported(report(10), 1, 0);
        link.reported(report(20), 2, 0);
        link.reported(report(11), 1, 0);
        assert_eq!(shown(), Some(20), "the newer connection counts");
        link.ended(2);
        assert_eq!(shown(), Some(11));
        link.ended(1);
        assert_eq!(shown(), Some(11), "the last report stays");
    }

    #[test]
    fn a_lane_that_is_down_is_stood_in_for() {
        let link = Link::new(MemberId::new(2).unwrap(), "lyon".parse().unwrap());
        let small = vec![vec![0; 100]; 3];
        let large = vec![vec![0; DETOUR_BYTES_MAX]; 2];
        let ways = || [Lane::Pulse, Lane::Bulk].map(|lane| [&small, &large].map(|m| link.way_for(lane, m)));
        let connect = |lane, state| link.with_state(|s| s.calling.insert(lane, state));
        let own = [[Lane::Pulse; 2], [Lane::Bulk; 2]];
        assert_eq!(ways(), own, "nothing is up");
        connect(Lane::Bulk, Calling::Connected);
        assert_eq!(ways(), [[Lane::Bulk; 2], [Lane::Bulk; 2]]);
        connect(Lane::Pulse, Calling::Connected);
        assert_eq!(ways(), own, "all is up");
        connect(Lane::Bulk, Calling::Failed("gone".into()));
        assert_eq!(
            ways(),
            [[Lane::Pulse; 2], [Lane::Pulse, Lane::Bulk]],
            "large messages wait for their own"
        );
    }
}
