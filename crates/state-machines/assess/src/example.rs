//! A healthy formation in small pieces, for the tests of this package and of those that use it.

use sitegate_api::{MemberStatus, Role, Standby, Standing, Vote};
use sitegate_protocol::{
    Boot, Epoch, Incarnation, Life, Lsn, MemberId, Nonce, Now, Raw, Span, StandingView, Takeover, Takeovers,
    Tenancy, TicketName, TicketView, Token, View,
};

use crate::report::{PeerReport, Runs};
use crate::snapshot::{Snapshot, nothing_known};

/// The status of a healthy site.
pub fn member_status(name: &str) -> MemberStatus {
    MemberStatus {
        name: name.into(),
        id: 1,
        role: Role::Site,
        reachable: true,
        standby: Some(Standby::Online),
        membership: Vote::Voter,
        heard_ago_ms: None,
        quarantined: false,
        clock_off: false,
        config_digest: None,
        certificate_days_left: None,
        problem: None,
        problem_kind: None,
        version: None,
        protocol_version: None,
        addresses: Vec::new(),
        report: None,
    }
}

/// The report of a healthy site that holds nothing.
pub fn report() -> PeerReport {
    PeerReport {
        presence: 1,
        boot_began_ms: 0,
        standing: Standing::Voting,
        fence_up: true,
        suspension: None,
        departing: false,
        fence_failing: 0,
        links: Vec::new(),
        holdings: 0,
        services: Runs::default(),
        refusals: Runs::default(),
        problems: Vec::new(),
        readiness: Default::default(),
        ledger: Default::default(),
    }
}

/// The time `seconds` on both clocks.
pub fn now(seconds: u64) -> Now {
    Now { boot: Boot(seconds * 1_000_000_000), raw: Raw(seconds * 1_000_000_000) }
}

/// The view of paris, which votes and has not yet connected to any other member.
pub fn view() -> View {
    View {
        me: MemberId::new(1).unwrap(),
        life: Life { incarnation: Incarnation(1), nonce: Nonce(1) },
        lsn: Lsn(1),
        epoch: Epoch(0),
        standing: StandingView::Voting,
        is_stale: false,
        may_trust_disk: false,
        suspension: None,
        fence_up: true,
        reviews: Default::default(),
        peers: Default::default(),
        standby: Default::default(),
        heartbeats: Default::default(),
        cohorts: Default::default(),
        registers: 0,
        departing: false,
        membership: None,
        obstacle: None,
        revisions: Vec::new(),
    }
}

/// The view of a configured ticket whose registers are empty.
pub fn ticket_view() -> TicketView {
    TicketView { listed: true, ..nothing_known() }
}

/// A snapshot with tickets whose registers are empty.
pub fn snapshot(tickets: &[&str]) -> Snapshot {
    let mut snapshot = Snapshot::new(view(), now(0));
    for ticket in tickets {
        snapshot.put(&TicketName::new(ticket).unwrap(), ticket_view(), false);
    }
    snapshot
}

/// The first lease of paris.
pub fn tenancy() -> Tenancy {
    Tenancy {
        site: MemberId::new(1).unwrap(),
        incarnation: Incarnation(1),
        token: Token(257),
        expire: Span::from_secs(60),
        acquire_after: Span::from_secs(45),
        takeover: Takeover::Timed,
        has_deadline: true,
        takeovers: Takeovers::NONE,
    }
}
