//! The formation of the unit tests: acme, as `tests/acme.toml` has it.

use sitegate_api::{
    CheckState, LocalState, LocalStatus, MemberStatus, Role, Standby, Standing, TicketStatus, Vote, Wanted,
};
use sitegate_config::{Configuration, Formation, Local};
use sitegate_host::diagnostic::Source;
use sitegate_protocol::{
    Boot, Epoch, Incarnation, Life, Lsn, MemberId, Nonce, Now, Raw, Span, StandingView, Takeover, Takeovers,
    Tenancy, TicketName, TicketView, Token, View,
};

use crate::state::snapshot::Snapshot;
use crate::wire::{Report, Runs};

/// Sites paris and lyon, arbitrator tiebreak; no tickets.
pub(crate) const MEMBERS: &str = include_str!("../tests/acme.toml");

/// Written after [`MEMBERS`].
const TICKETS: &str = r#"
[ticket-defaults]
acquire-after = "45s"
[ticket.db]
order = ["lyon", "paris"]
[ticket.web]
"#;

/// A formation file, which must be good.
pub(crate) fn formation(text: &str) -> Formation {
    Formation::parse(&Source::new("formation.toml", text)).unwrap()
}

/// Of member `me`, with tickets db and web, and `hooks` at the end of its member.toml.
pub(crate) fn configuration(me: &str, hooks: &str) -> Configuration {
    let formation = formation(&format!("{MEMBERS}{TICKETS}"));
    let local = format!("name = \"{me}\"\n[tls]\nca = \"ca\"\ncert = \"cert\"\nkey = \"key\"\n{hooks}");
    let local = Local::parse(&Source::new("member.toml", local), Some(&formation)).unwrap();
    Configuration::new(formation, local)
}

/// A site that is well.
pub(crate) fn member_status(name: &str) -> MemberStatus {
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
        version: None,
        protocol_version: None,
        addresses: Vec::new(),
        report: None,
    }
}

/// As lyon sees it: paris holds it.
pub(crate) fn ticket_status(name: &str) -> TicketStatus {
    let local = LocalStatus {
        state: LocalState::Idle,
        token: None,
        starting: false,
        remaining_ms: None,
        refusal: None,
        check: CheckState::Passed,
        check_failed: None,
        fence_failing: false,
        unfenced: false,
        drill: false,
    };
    TicketStatus {
        ticket: name.into(),
        listed: true,
        wanted: Wanted::Managed,
        preferred: Some("paris".into()),
        paused: false,
        intent_version: 3,
        intent_by: "alice".into(),
        intent_reason: String::new(),
        holder: Some("paris".into()),
        lost_holder: None,
        service: None,
        forecast: None,
        holders: Vec::new(),
        token: 257,
        proof: None,
        takeovers: 0,
        takeover: sitegate_api::Takeover::Timed,
        no_deadline: false,
        expire_ms: 3000,
        acquire_after_ms: 2000,
        chosen: true,
        guard_remaining_ms: Some(4200),
        parked: Vec::new(),
        local: Some(local),
        round: None,
        attributes: Vec::new(),
        with: None,
        after: Vec::new(),
    }
}

/// The report of a healthy site that holds nothing.
pub(crate) fn report() -> Report {
    Report {
        presence: 1,
        boot_began_ms: 0,
        standing: Standing::Voting,
        fence_up: true,
        bar: None,
        departing: false,
        fence_failing: 0,
        links: Vec::new(),
        holdings: 0,
        services: Runs::default(),
        refusals: Runs::default(),
        problems: Vec::new(),
    }
}

/// That moment on both clocks, in seconds.
pub(crate) fn now(seconds: u64) -> Now {
    Now { boot: Boot(seconds * 1_000_000_000), raw: Raw(seconds * 1_000_000_000) }
}

/// Paris, which votes and has met nobody else in this process.
pub(crate) fn view() -> View {
    View {
        me: MemberId::new(1).unwrap(),
        life: Life { incarnation: Incarnation(1), nonce: Nonce(1) },
        lsn: Lsn(1),
        epoch: Epoch(0),
        standing: StandingView::Voting,
        bar: None,
        fence_up: true,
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

/// Of a ticket of the formation that nobody has heard of.
pub(crate) fn ticket_view() -> TicketView {
    TicketView { listed: true, ..crate::api::nothing_known() }
}

/// Tickets that nobody has heard of.
pub(crate) fn snapshot(tickets: &[&str]) -> Snapshot {
    let mut snapshot = Snapshot::new(view(), now(0));
    for ticket in tickets {
        snapshot.put(&TicketName::new(ticket).unwrap(), ticket_view(), false);
    }
    snapshot
}

/// A first tenure of paris.
pub(crate) fn tenancy() -> Tenancy {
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
