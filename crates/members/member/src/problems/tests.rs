//! Assessments of a formation in memory: three monitors with the default timers, which exchange their
//! reports.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use sitegate_api::{
    FenceDaemon, Forecast, MemberReport, MemberStatus, Problem, ProblemId, Role, ServiceState, Severity,
    Standby, Standing,
};
use sitegate_assess::{Change, PeerReport, Snapshot};
use sitegate_protocol::{
    Asked, Attribute, Attributes, Author, CheckState, Claim, Command, CommandRefusal, Comparison, Conditions,
    Date, Dependencies, GuardView, Intent, LocalState, LocalView, MemberId, Needs, NoReceipt, Nonce,
    Ownership, Prerequisite, Review, Reviews, Settings, Span, StandingView, Suspension, Takeover, Takeovers,
    Tenancy, TicketName, TicketView, Token, Twice, Wanted,
};

use super::{Host, Inputs, Monitor, Sighting};
use crate::example;
use crate::peers::{BlackHole, LinkState, Slowness};
use crate::site::{OwnProblem, SiteFacts};
use crate::tls::Validity;
use crate::wire::{VERSION_NEWEST, report_message};

const NAMES: [&str; 3] = ["paris", "lyon", "tiebreak"];
const PARIS: usize = 0;
const LYON: usize = 1;
const TIEBREAK: usize = 2;
/// 2030-01-01, in Unix ms.
const BEGAN_MS: u64 = 1_893_456_000_000;

/// One member.
struct Node {
    monitor: Monitor,
    snapshot: Snapshot,
    settings: Arc<Settings>,
    host: Host,
    site: Arc<SiteFacts>,
    /// The member's status as the others see it.
    status: MemberStatus,
    certificate: Option<Validity>,
    clock_ahead_ms: i64,
    links: [LinkState; 3],
    /// The second at which this member last had a message from each member.
    heard: [u64; 3],
    report: Option<Arc<PeerReport>>,
    problems: Vec<Problem>,
}

/// A healthy formation in which paris holds `db`.
struct World {
    nodes: [Node; 3],
    began: Instant,
    second: u64,
    dead: Option<usize>,
    /// The cut links, as pairs of a sender and a receiver.
    cuts: BTreeSet<(usize, usize)>,
}

fn id(node: usize) -> MemberId {
    MemberId::new(u8::try_from(node + 1).unwrap()).unwrap()
}

fn db() -> TicketName {
    TicketName::new("db").unwrap()
}

fn granted() -> Intent {
    Intent {
        version: 1,
        wanted: Wanted::Managed { preferred: Some(id(PARIS)) },
        request: 7,
        ..Intent::initial()
    }
}

fn held(tenancy: Tenancy) -> TicketView {
    let guard = GuardView {
        holder: tenancy.site,
        token: tenancy.token,
        span: tenancy.lease(),
        arrival: example::now(0),
        supported: true,
    };
    TicketView { ownership: Ownership::Held(tenancy), guard: Some(guard), ..free(granted()) }
}

fn free(intent: Intent) -> TicketView {
    TicketView { intent: Some(Arc::new(intent)), ..example::ticket_view() }
}

impl Node {
    fn new(node: usize) -> Self {
        let mut snapshot = example::snapshot(&[]);
        snapshot.view.me = id(node);
        snapshot.view.life.nonce = Nonce(node as u64);
        let is_site = node != TIEBREAK;
        let status = MemberStatus {
            id: id(node).get(),
            role: if is_site { Role::Site } else { Role::Arbitrator },
            standby: is_site.then_some(Standby::Online),
            config_digest: Some("a".into()),
            version: Some("1.0".into()),
            protocol_version: Some(VERSION_NEWEST),
            ..example::member_status(NAMES[node])
        };
        Self {
            monitor: Monitor::default(),
            snapshot,
            settings: Arc::new(crate::state::settings::settings(
                &example::configuration(NAMES[node], ""),
                None,
            )),
            host: Host::default(),
            site: Arc::default(),
            status,
            certificate: None,
            clock_ahead_ms: 0,
            links: Default::default(),
            heard: [0; 3],
            report: None,
            problems: Vec::new(),
        }
    }

    fn change_local(&mut self, change: impl FnOnce(&mut LocalView)) {
        let mut view = self.snapshot.ticket(&db()).unwrap().clone();
        change(view.local.as_mut().unwrap());
        self.snapshot.position += 1;
        self.snapshot.put(&db(), view, false);
    }

    fn put(&mut self, name: &TicketName, view: &TicketView, failing: bool) {
        let is_holder = view.ownership.held().is_some_and(|tenancy| tenancy.site == self.snapshot.view.me);
        let local = LocalView {
            takes_back: false,
            stops_after_failure: false,
            renews_itself: false,
            drill: false,
            state: if is_holder { LocalState::Held } else { LocalState::Idle },
            token: None,
            starting: false,
            stalled: false,
            deadline: None,
            cohort: None,
            evicted: false,
            resting: false,
            check: CheckState::None,
        };
        let local = (self.status.role == Role::Site).then(|| Box::new(local));
        self.snapshot.position += 1;
        self.snapshot.put(name, TicketView { local, ..view.clone() }, failing);
    }

    fn find(&mut self, id: ProblemId, ticket: Option<TicketName>) {
        let findings = vec![OwnProblem::new(id, ticket, "a reason".into())];
        self.site = Arc::new(SiteFacts { findings, ..SiteFacts::default() });
    }
}

impl World {
    fn new() -> Self {
        let nodes = [PARIS, LYON, TIEBREAK].map(Node::new);
        let mut world = Self { nodes, began: Instant::now(), second: 0, dead: None, cuts: BTreeSet::new() };
        world.put(&held(example::tenancy()));
        for _ in 0..10 {
            assert_eq!(world.after(1), [""; 3]);
        }
        world
    }

    fn put(&mut self, view: &TicketView) {
        self.nodes.iter_mut().for_each(|node| node.put(&db(), view, false));
    }

    /// Lets time pass, and returns the ids of each member's problems.
    fn after(&mut self, seconds: u64) -> [String; 3] {
        for _ in 0..seconds {
            self.second += 1;
            let dead = self.dead;
            (0..3).filter(|node| Some(*node) != dead).for_each(|node| self.assess(node));
        }
        self.nodes
            .each_ref()
            .map(|node| node.problems.iter().map(|problem| problem.id.as_str()).collect::<Vec<_>>().join(" "))
    }

    fn sight(&mut self, me: usize, other: usize) -> Sighting {
        if other != me && self.dead != Some(other) && !self.cuts.contains(&(other, me)) {
            self.nodes[me].links[other].report = self.nodes[other].report.clone();
            self.nodes[me].heard[other] = self.second;
            // Reports come from another task than the heartbeats that renew leases.
            if !self.nodes[other].host.is_commit_stuck {
                self.nodes[me].snapshot.view.heartbeats.insert(id(other), example::now(self.second));
            }
        }
        let node = &self.nodes[me];
        let seen = &self.nodes[other];
        let silent_s = if other == me { 0 } else { self.second - node.heard[other] };
        let report = MemberReport {
            fence: FenceDaemon::Up,
            links: Vec::new(),
            standing: None,
            bar: None,
            fence_failing: 0,
            refusal: None,
            clock_ahead_ms: Some(seen.clock_ahead_ms - node.clock_ahead_ms),
        };
        let status = MemberStatus {
            reachable: silent_s <= 3,
            heard_ago_ms: Some(silent_s * 1000),
            report: Some(report),
            ..seen.status.clone()
        };
        Sighting { id: id(other), status, link: node.links[other].clone(), certificate: seen.certificate }
    }

    fn assess(&mut self, me: usize) {
        let members = (0..3).map(|other| self.sight(me, other)).collect();
        let node = &mut self.nodes[me];
        let view = &node.snapshot.view;
        let inputs = Inputs {
            snapshot: &node.snapshot,
            now: example::now(self.second),
            at: self.began + Duration::from_secs(self.second),
            unix_ms: BEGAN_MS + self.second * 1000,
            settings: Arc::clone(&node.settings),
            members,
            standing: if view.standing == StandingView::Voting {
                Standing::Voting
            } else {
                Standing::Recovering
            },
            suspension: view.suspension.map(|_| sitegate_api::Bar::Disk),
            change_waits_for: view.obstacle.as_ref().map(|_| "rome has not connected yet".into()),
            site: Arc::clone(&node.site),
            failed_checks: BTreeSet::new(),
            open_starts: BTreeSet::new(),
            objectives: Vec::new(),
            host: node.host.clone(),
        };
        let assessment = node.monitor.assess(&inputs).unwrap();
        node.report = Some(assessment.report);
        node.problems = assessment.problems;
    }

    fn problem(&self, node: usize, id: &ProblemId) -> Problem {
        let problems = &self.nodes[node].problems;
        problems.iter().find(|it| it.id == *id).unwrap_or_else(|| panic!("no {id} in {problems:#?}")).clone()
    }

    fn forecast(&self, node: usize) -> Forecast {
        let Node { monitor, snapshot, .. } = &self.nodes[node];
        let now = example::now(self.second);
        monitor.outlook().unwrap().facts(snapshot).forecast(&db(), now).unwrap()
    }

    fn service(&self, node: usize) -> Option<ServiceState> {
        let Node { monitor, snapshot, .. } = &self.nodes[node];
        monitor.outlook().unwrap().service(&db(), &snapshot.tickets[&db()])
    }
}

type Fault = fn(&mut World);

/// Faults of one member, each with all the problems that it causes.
const OF_MEMBERS: &[(&str, Fault)] = &[
    ("fencing-fails", |it| it.nodes[PARIS].put(&db(), &held(example::tenancy()), true)),
    ("fence-daemon-down", |it| it.nodes[PARIS].snapshot.view.fence_up = false),
    ("fence-daemon-down", |it| it.nodes[PARIS].find(ProblemId::FenceDaemonDown, None)),
    ("fence-daemon-down no-failover-target", |it| it.nodes[LYON].snapshot.view.fence_up = false),
    ("renewals-suspended", |it| it.nodes[PARIS].snapshot.view.suspension = Some(Suspension::Disk)),
    ("service-down", |it| it.nodes[PARIS].find(ProblemId::ServiceDown, Some(db()))),
    ("service-unknown", |it| it.nodes[PARIS].find(ProblemId::ServiceUnknown, Some(db()))),
    ("service-unmanaged", |it| it.nodes[PARIS].find(ProblemId::ServiceUnmanaged, Some(db()))),
    ("service-disabled", |it| it.nodes[PARIS].find(ProblemId::ServiceDisabled, Some(db()))),
    ("plan-outdated", |it| it.nodes[PARIS].find(ProblemId::PlanOutdated, Some(db()))),
    ("dns-update-fails", |it| it.nodes[PARIS].find(ProblemId::DnsUpdateFails, Some(db()))),
    ("runs-without-ticket", |it| it.nodes[LYON].find(ProblemId::RunsWithoutTicket, Some(db()))),
    ("fence-test-failed", |it| it.nodes[LYON].find(ProblemId::FenceTestFailed, Some(db()))),
    ("config-error", |it| it.nodes[LYON].find(ProblemId::ConfigError, None)),
    ("stop-fails", |it| it.nodes[PARIS].find(ProblemId::StopFails, Some(db()))),
    ("start-failed", |it| it.nodes[LYON].find(ProblemId::StartFailed, Some(db()))),
    ("plan-broken", |it| it.nodes[PARIS].find(ProblemId::PlanBroken, Some(db()))),
    ("deputy-silent", |it| it.nodes[LYON].find(ProblemId::DeputySilent, None)),
    ("no-failover-target cannot-acquire", |it| it.nodes[LYON].find(ProblemId::CannotAcquire, None)),
    ("no-failover-target watchdog-fails", |it| it.nodes[LYON].find(ProblemId::WatchdogFails, None)),
    ("no-failover-target", |it| it.nodes[LYON].status.standby = Some(Standby::Keep)),
    ("no-failover-target site-departed", |it| it.nodes[LYON].snapshot.view.departing = true),
    ("no-failover-target quorum-at-risk member-not-voting", |it| {
        it.nodes[TIEBREAK].snapshot.view.standing = StandingView::Recovering;
    }),
    ("no-failover-target quorum-at-risk member-not-voting", |it| it.nodes[LYON].status.quarantined = true),
    ("config-differs", |it| it.nodes[LYON].status.config_digest = Some("b".into())),
    ("version-differs", |it| it.nodes[LYON].status.protocol_version = Some(3)),
    ("clock-differs", |it| it.nodes[PARIS].clock_ahead_ms = 60_000),
    ("certificate-expiring", |it| {
        let not_after = UNIX_EPOCH + Duration::from_millis(BEGAN_MS) + Duration::from_hours(24);
        it.nodes[LYON].certificate = Some(Validity { not_before: UNIX_EPOCH, not_after });
    }),
    ("notifications-fail", |it| it.nodes[LYON].host.notify_failure = Some("refused".into())),
    ("no-failover-target disk-fails", |it| it.nodes[TIEBREAK].host.is_commit_stuck = true),
    ("member-restarted", |it| it.nodes[LYON].host.fence_losses = 1),
    ("log-blocked", |it| it.nodes[LYON].host.is_log_blocked = true),
    ("dns-fails", |it| it.nodes[LYON].host.dns = vec![("paris.example.net".into(), "timed out".into())]),
    ("config-unused", |it| it.nodes[LYON].host.unused = vec!["hooks for `old`".into()]),
    ("register-limit", |it| it.nodes[LYON].snapshot.view.registers = 80_000),
    ("", |it| it.nodes[LYON].snapshot.view.registers = 79_999),
    ("link-slow", |it| it.nodes[LYON].links[PARIS].slowness = Some(Slowness::Often)),
    ("link-stalls", |it| {
        it.nodes[LYON].links[PARIS].replaced_silent = Some(Instant::now() + Duration::from_hours(1));
    }),
    ("mtu-black-hole", |it| it.nodes[LYON].links[PARIS].black_hole = Some(BlackHole::Blocking)),
    ("link-down", |it| it.nodes[LYON].links[PARIS].refused = Some("other members".into())),
    ("shared-key", |it| it.nodes.iter_mut().for_each(|node| node.host.has_shared_key = true)),
    ("member-change-waiting", |it| {
        it.nodes
            .iter_mut()
            .for_each(|node| node.snapshot.view.obstacle = Some(sitegate_protocol::Obstacle::Unsettled));
    }),
];

/// States of a ticket, each with all the problems that it causes.
const OF_TICKETS: &[(&str, Fault)] = &[
    ("ticket-not-running", |it| it.put(&free(granted()))),
    ("ticket-not-running", |it| it.put(&free(Intent { paused: true, ..granted() }))),
    ("handed-back", |it| {
        let state = sitegate_protocol::HandedBack { to: it.nodes[PARIS].snapshot.view.me, is_stopped: false };
        it.put(&free(Intent { wanted: sitegate_protocol::Wanted::HandedBack(state), ..granted() }));
        it.nodes[PARIS].find(ProblemId::CannotAcquire, Some(db()));
    }),
    ("ticket-not-running auto-paused", |it| {
        let author = Author { who: "sitegate".into(), via: None };
        it.put(&free(Intent { paused: true, author, request: 0, ..granted() }));
    }),
    ("near-auto-pause", |it| {
        it.put(&held(Tenancy { takeovers: Takeovers { count: 3, under: 1 }, ..example::tenancy() }));
    }),
    ("", |it| it.put(&held(Tenancy { takeovers: Takeovers { count: 2, under: 1 }, ..example::tenancy() }))),
    ("granted-twice", |it| {
        let claims =
            [PARIS, LYON].map(|site| (id(site), Claim { token: Token(257 + site as u64), held: true }));
        it.put(&TicketView { claims: claims.into(), ..held(example::tenancy()) });
    }),
    ("", |it| it.put(&free(Intent { wanted: Wanted::Revoked, ..granted() }))),
    ("", |it| {
        let intent = Some(Arc::new(Intent { paused: true, ..granted() }));
        it.put(&TicketView { intent, ..held(example::tenancy()) });
    }),
];

#[test]
fn every_fault_shows_alike_on_all_members_within_ten_seconds_and_then_ends() {
    for (index, (expected, fault)) in OF_MEMBERS.iter().chain(OF_TICKETS).enumerate() {
        let mut world = World::new();
        fault(&mut world);
        assert_eq!(world.after(10), [*expected; 3], "fault {index}");
        let shown = |node: &Node| {
            node.problems.iter().map(|it| (it.occurrence.clone(), it.text.clone())).collect::<Vec<_>>()
        };
        assert!(world.nodes.iter().all(|node| shown(node) == shown(&world.nodes[PARIS])), "{expected}");
        let before = world.nodes[TIEBREAK].problems.clone();
        world.after(3);
        assert_eq!(world.nodes[TIEBREAK].problems, before, "a problem does not change while it lasts");

        for (index, node) in world.nodes.iter_mut().enumerate() {
            let monitor = std::mem::take(&mut node.monitor);
            let mut healed = Node::new(index);
            healed.snapshot.position = node.snapshot.position;
            *node = Node { monitor, heard: node.heard, ..healed };
        }
        world.put(&held(example::tenancy()));
        assert_eq!(world.after(8), [""; 3], "after {expected}");
    }
}

#[test]
fn a_dead_holder_is_counted_down_and_each_outage_is_another_occurrence() {
    let mut world = World::new();
    let Forecast { successor, within_ms, .. } = world.forecast(TIEBREAK);
    assert_eq!(successor.as_deref(), Some("lyon"));
    assert!((105_000..108_000).contains(&within_ms.unwrap()), "{within_ms:?}");

    world.dead = Some(PARIS);
    assert_eq!(world.after(10)[LYON..], ["holder-unreachable quorum-at-risk"; 2]);
    let first = world.problem(LYON, &ProblemId::HolderUnreachable);
    assert_eq!(first, world.problem(TIEBREAK, &ProblemId::HolderUnreachable));
    assert_eq!(first.text, "paris holds db and has been unreachable since 00:00:10 UTC");
    assert_eq!((&first.severity, first.started_at.as_str()), (&Severity::Critical, "2030-01-01T00:00:10Z"));
    let left_ms = world.forecast(LYON).within_ms.unwrap();
    assert!((within_ms.unwrap() - left_ms).abs_diff(10_000) < 100, "{left_ms}");
    assert_eq!(world.service(LYON), None);
    assert_eq!(world.after(55)[LYON], "holder-unreachable ticket-not-running quorum-at-risk");

    world.dead = None;
    assert_eq!(world.after(5), [""; 3]);
    world.dead = Some(PARIS);
    world.after(10);
    assert_ne!(world.problem(LYON, &ProblemId::HolderUnreachable).occurrence, first.occurrence);

    world.put(&held(Tenancy { site: id(LYON), token: Token(514), ..example::tenancy() }));
    assert_eq!(world.after(6)[LYON..], ["no-failover-target quorum-at-risk member-unreachable"; 2]);
    let text = world.problem(TIEBREAK, &ProblemId::NoFailoverTarget).text;
    assert_eq!(text, "no site could take db over from lyon now: paris is unreachable");
}

#[test]
fn stalled_holder_has_an_outage_once_its_lease_has_expired() {
    for has_deadline in [true, false] {
        let mut world = World::new();
        world.put(&held(Tenancy { has_deadline, ..example::tenancy() }));
        world.nodes[PARIS].host.is_commit_stuck = true;
        let outages = |problems: [String; 3]| problems.map(|ids| ids.contains("ticket-not-running"));
        assert_eq!(outages(world.after(10)), [false; 3]);
        assert_eq!(outages(world.after(55)), [has_deadline; 3]);
        let service = (!has_deadline).then_some(ServiceState::Running);
        assert_eq!([PARIS, LYON].map(|node| world.service(node)), [service.clone(), service]);
        world.nodes[PARIS].find(ProblemId::ServiceDown, Some(db()));
        world.after(3);
        assert_eq!([PARIS, LYON].map(|node| world.service(node)), [const { Some(ServiceState::Down) }; 2]);
    }
}

#[test]
fn a_confirmed_takeover_waits_once_the_lease_has_expired() {
    let mut world = World::new();
    world.put(&held(Tenancy { takeover: Takeover::Confirmed, ..example::tenancy() }));
    assert_eq!(world.after(10), [""; 3]);
    assert!(world.forecast(LYON).obstacle.unwrap().contains("attest-dead paris"));
    world.dead = Some(PARIS);
    assert_eq!(world.after(50)[LYON], "holder-unreachable quorum-at-risk");
    assert_eq!(world.after(15)[LYON], "holder-unreachable takeover-unconfirmed quorum-at-risk");
}

/// The formation's configuration has `timed` and `without-quorum = "stop"` throughout.
#[test]
fn lease_alone_decides_whether_a_holder_has_a_deadline() {
    for has_deadline in [true, false] {
        let mut world = World::new();
        world.put(&held(Tenancy { takeover: Takeover::Confirmed, has_deadline, ..example::tenancy() }));
        world.dead = Some(PARIS);
        world.after(75);
        assert_eq!(world.forecast(LYON).running_alone, !has_deadline);
    }
}

#[test]
fn isolated_member_loses_quorum_and_returns_without_an_alarm() {
    let mut world = World::new();
    world.cuts = [PARIS, LYON].into_iter().flat_map(|site| [(site, TIEBREAK), (TIEBREAK, site)]).collect();
    let [paris, _, tiebreak] = world.after(10);
    assert_eq!(paris, "no-failover-target quorum-at-risk member-unreachable");
    assert_eq!(tiebreak, "quorum-lost holder-unreachable member-unreachable");
    assert_eq!(world.after(200)[TIEBREAK], tiebreak, "it cannot know whether db runs");
    world.cuts.clear();
    for _ in 0..5 {
        assert!(!world.after(1)[PARIS].contains("link-down"));
    }
    assert_eq!(world.after(1), [""; 3]);
}

#[test]
fn a_cut_between_two_members_shows_on_the_third() {
    for cuts in [&[(PARIS, LYON), (LYON, PARIS)][..], &[(PARIS, LYON)]] {
        let mut world = World::new();
        world.cuts = cuts.iter().copied().collect();
        assert_eq!(world.after(10)[TIEBREAK], "link-down");
        let occurrences =
            [PARIS, LYON, TIEBREAK].map(|node| world.problem(node, &ProblemId::LinkDown).occurrence);
        assert_eq!(occurrences[1..], occurrences[..2]);
        assert!(world.forecast(LYON).obstacle.unwrap().starts_with("paris still reaches a quorum"));
        world.after(200);
        let mut problems = world.nodes[LYON].problems.iter();
        assert!(
            problems.all(|it| it.severity == Severity::Warning
                && it.caused_by.is_some() != (it.id == ProblemId::LinkDown))
        );
    }
}

#[test]
fn late_heartbeats_a_move_and_a_new_configuration_raise_nothing() {
    let mut world = World::new();
    let quiet_for =
        |world: &mut World, seconds| (0..seconds).for_each(|_| assert_eq!(world.after(1), [""; 3]));
    world.cuts.insert((PARIS, LYON));
    quiet_for(&mut world, 4);
    world.cuts.clear();
    world.put(&free(granted()));
    world.nodes[LYON].status.config_digest = Some("b".into());
    quiet_for(&mut world, 3);
    world.put(&held(Tenancy { site: id(LYON), token: Token(514), ..example::tenancy() }));
    world.nodes.iter_mut().for_each(|node| node.status.config_digest = Some("b".into()));
    quiet_for(&mut world, 5);
    let report = world.nodes[LYON].report.clone();
    quiet_for(&mut world, 3600);
    assert_eq!(world.nodes[LYON].report, report, "an idle member has nothing to send");
}

#[test]
fn a_service_is_only_known_from_a_report_about_its_lease() {
    let mut world = World::new();
    assert_eq!(
        [PARIS, LYON, TIEBREAK].map(|node| world.service(node)),
        [const { Some(ServiceState::Running) }; 3]
    );
    let again = held(Tenancy { token: Token(513), ..example::tenancy() });
    world.nodes[TIEBREAK].put(&db(), &again, false);
    world.after(2);
    assert_eq!(world.service(TIEBREAK), None, "paris has not reported on the new lease");
    world.put(&again);
    world.nodes[PARIS].find(ProblemId::ServiceDown, Some(db()));
    world.after(2);
    assert_eq!(world.service(TIEBREAK), Some(ServiceState::Down));
    let Node { monitor, snapshot, .. } = &world.nodes[TIEBREAK];
    let outlook = monitor.outlook().unwrap();
    assert_eq!(outlook.why_service_down(&db(), &snapshot.tickets[&db()]).as_deref(), Some("a reason"));
    assert!(outlook.needs_attention(&db(), &snapshot.tickets[&db()], snapshot));
}

#[test]
fn an_attribute_that_gets_too_old_costs_the_failover_target() {
    let mut world = World::new();
    let lag = Prerequisite {
        asked: Asked::Takeover,
        name: "lag".into(),
        comparison: Comparison::Less,
        value: "30".into(),
        max_age: Some(Span::from_secs(60)),
    };
    for node in &mut world.nodes {
        let mut settings = Settings::clone(&node.settings);
        let conditions = Conditions { never: Vec::new(), prerequisites: vec![lag.clone()] };
        Arc::make_mut(settings.tickets.get_mut(&db()).unwrap()).conditions = Some(Arc::new(conditions));
        node.settings = Arc::new(settings);
    }
    let of = BTreeMap::from([("lag".to_owned(), Attribute { value: "3".into(), at: Date(BEGAN_MS) })]);
    let attributes = vec![(id(LYON), Arc::new(Attributes { of, ..Attributes::default() }))];
    world.put(&TicketView { attributes, ..held(example::tenancy()) });
    assert_eq!(world.after(45), [""; 3]);
    assert_eq!(world.after(15), ["no-failover-target"; 3]);
    assert!(world.forecast(TIEBREAK).obstacle.unwrap().ends_with("on the attribute `lag`"));
}

#[test]
fn an_unready_standby_is_no_successor_and_its_agent_names_the_cause() {
    let mut world = World::new();
    let names = &sitegate_api::postgres::Names::POSTGRES;
    let reported =
        [(sitegate_protocol::UNREADY, "yes"), (names.role, "standby"), (names.problem, "the disk is full")];
    let of = reported.map(|(name, it)| (name.to_owned(), Attribute { value: it.into(), at: Date(BEGAN_MS) }));
    let attributes = vec![(id(LYON), Arc::new(Attributes { of: of.into(), ..Attributes::default() }))];
    world.put(&TicketView { attributes, ..held(example::tenancy()) });
    world.after(8);
    assert!(
        world.problem(PARIS, &ProblemId::NoFailoverTarget).text.ends_with("lyon reports: the disk is full")
    );
    let forecast = world.forecast(TIEBREAK);
    assert!(forecast.successor.is_none() && forecast.obstacle.is_some());
    assert!(forecast.describe("paris").contains("lyon tries to take over"));
}

#[test]
fn a_standby_gets_time_to_catch_up_only_in_a_hand_over() {
    let names = &sitegate_api::postgres::Names::POSTGRES;
    let attributes = |written: &[(&str, &str)], at_ms| {
        let of = written
            .iter()
            .map(|(name, it)| ((*name).to_owned(), Attribute { value: (*it).into(), at: Date(at_ms) }));
        Arc::new(Attributes { of: of.collect(), ..Attributes::default() })
    };
    for (primary_for_ms, state, quiet_s) in
        [(0, LocalState::Held, 30), (60_000, LocalState::Stopping, 30), (60_000, LocalState::Held, 3)]
    {
        let mut world = World::new();
        let standby = [(sitegate_protocol::UNREADY, "yes"), (sitegate_api::postgres::IN_SYNC, "no")];
        let attributes = vec![
            (id(PARIS), attributes(&[(names.role, "primary")], BEGAN_MS - primary_for_ms)),
            (id(LYON), attributes(&standby, BEGAN_MS)),
        ];
        world.put(&TicketView { attributes, ..held(example::tenancy()) });
        world.nodes[PARIS].change_local(|local| local.state = state);
        assert_eq!([quiet_s, 2].map(|s| world.after(s)[PARIS].contains("no-failover-target")), [false, true]);
    }
}

#[test]
fn the_forecast_includes_the_backlog_of_the_standby() {
    let within_ms = |backlog_ms: &str| {
        let mut world = World::new();
        let names = &sitegate_api::postgres::Names::RECIPE;
        let reported = [(names.role, "standby"), (names.backlog, backlog_ms)];
        let of =
            reported.map(|(name, it)| (name.to_owned(), Attribute { value: it.into(), at: Date(BEGAN_MS) }));
        let attributes = vec![(id(LYON), Arc::new(Attributes { of: of.into(), ..Attributes::default() }))];
        world.put(&TicketView { attributes, ..held(example::tenancy()) });
        world.after(8);
        world.forecast(TIEBREAK).within_ms.unwrap()
    };
    assert_eq!(within_ms("7000"), within_ms("0") + 7000);
}

#[test]
fn many_rejected_connections_are_a_flood_and_health_checks_are_not() {
    let mut world = World::new();
    for (per_second, expected) in [(5, ""), (500, "connection-flood"), (0, "")] {
        for _ in 0..8 {
            world.nodes[LYON].host.rejected += per_second;
            world.after(1);
        }
        assert_eq!(world.after(0), [expected; 3]);
    }
}

#[test]
fn thousands_of_failing_tickets_make_a_short_list_and_a_small_report() {
    let mut world = World::new();
    for number in 0..3000 {
        let name = TicketName::new(&format!("t{number:04}")).unwrap();
        world.nodes[PARIS].put(&name, &held(example::tenancy()), true);
    }
    assert_eq!(world.after(5)[TIEBREAK], ["fencing-fails"; 6].join(" "));
    let summary = world.nodes[TIEBREAK].problems.last().unwrap();
    assert!(
        summary.text.starts_with("2995 more of this kind, starting with: fencing of t0005"),
        "{summary:?}"
    );
    assert!(report_message(world.nodes[PARIS].report.as_ref().unwrap()).len() < 2000);
}

#[test]
fn a_lease_whose_service_is_stopped_does_not_count_as_running() {
    for (state, stalled, quiet_s, why) in [
        (LocalState::Stopping, false, 11, "db is stopping at paris"),
        (LocalState::Fencing, false, 11, "db is stopping at paris"),
        (LocalState::Stopped, false, 11, "db is stopping at paris"),
        (LocalState::Arming, false, 11, "db is starting at paris"),
        (LocalState::Held, true, 3, "paris holds it, but waits to start it"),
    ] {
        let mut world = World::new();
        world.nodes[PARIS].change_local(|local| (local.state, local.stalled) = (state, stalled));
        assert_eq!(world.after(quiet_s), [""; 3], "{state:?}");
        assert_eq!(world.after(4), ["ticket-not-running"; 3], "{state:?}");
        let problem = world.problem(TIEBREAK, &ProblemId::TicketNotRunning);
        assert!(problem.text.contains(why), "{problem:?}");
    }
}

#[test]
fn a_stop_that_waits_is_no_outage() {
    let mut world = World::new();
    world.nodes[PARIS].site =
        Arc::new(SiteFacts { awaiting_stop: [db()].into(), ..(*world.nodes[PARIS].site).clone() });
    world.nodes[PARIS].change_local(|local| local.state = LocalState::Stopping);
    assert_eq!(world.after(60), [""; 3]);
    assert_eq!(world.service(LYON), Some(ServiceState::Running));
}

#[test]
fn a_ticket_that_starts_after_a_revoked_one_has_no_successor() {
    let mut world = World::new();
    let needs = Needs { after: [TicketName::new("disk").unwrap()].into(), ..Needs::default() };
    for node in &mut world.nodes {
        let dependencies = Arc::new(Dependencies::new([(db(), needs.clone())]).unwrap());
        node.settings = Arc::new(Settings { dependencies, ..(*node.settings).clone() });
    }
    assert_eq!(world.after(8), ["no-failover-target"; 3]);
    let Forecast { successor, obstacle, .. } = world.forecast(LYON);
    assert!(successor.is_none() && obstacle.unwrap().contains("waits for disk"));
}

#[test]
fn a_manual_ticket_needs_no_renewals() {
    for (suspension, manual) in [
        (Suspension::Unheard, None),
        (Suspension::Unheard, Some(Twice::Alarm)),
        (Suspension::Fence, Some(Twice::Alarm)),
    ] {
        let mut world = World::new();
        let paris = &mut world.nodes[PARIS];
        Arc::make_mut(Arc::make_mut(&mut paris.settings).tickets.get_mut(&db()).unwrap()).manual = manual;
        paris.snapshot.view.suspension = Some(suspension);
        assert_eq!(world.after(8)[PARIS].contains("renewals-suspended"), manual.is_none(), "{suspension:?}");
    }
}

#[test]
fn a_host_resets_only_if_another_site_would_take_over() {
    fn want(world: &mut World, intent: Intent) {
        world.put(&TicketView { intent: Some(Arc::new(intent)), ..held(example::tenancy()) });
    }
    let cases: [(&str, Fault, bool); 5] = [
        ("a ready standby", |_| {}, true),
        ("revoked", |it| want(it, Intent { wanted: Wanted::Revoked, ..granted() }), true),
        (
            "confirmed",
            |it| it.put(&held(Tenancy { takeover: Takeover::Confirmed, ..example::tenancy() })),
            true,
        ),
        ("paused", |it| want(it, Intent { paused: true, ..granted() }), false),
        ("a dead standby", |it| it.dead = Some(LYON), false),
    ];
    for (case, fault, resets) in cases {
        let mut world = World::new();
        fault(&mut world);
        world.after(10);
        let Node { monitor, snapshot, .. } = &world.nodes[PARIS];
        let reason = monitor.outlook().unwrap().facts(snapshot).reason_to_spare_host(&db());
        assert_eq!(reason.is_none(), resets, "{case}: {reason:?}");
    }
}

#[test]
fn a_ticket_between_two_sites_is_unsettled_before_it_is_a_problem() {
    let mut world = World::new();
    let running = |world: &World| {
        world.nodes[LYON]
            .monitor
            .running(&world.nodes[LYON].snapshot)
            .map(|it| (it.count, it.unsettled))
            .unwrap()
    };
    world.after(5);
    assert_eq!(running(&world), (1, None));
    world.put(&free(granted()));
    assert_eq!(running(&world), (0, Some("db is on its way to paris".into())));
    assert_eq!(world.after(1), [""; 3]);
}

#[test]
fn a_ticket_has_its_condition_at_once() {
    use sitegate_api::Condition::{Degraded, Down, Healthy, Unknown};
    let changes: [(fn(&mut World), _); 5] = [
        (|_| {}, Healthy),
        (|it| it.dead = Some(PARIS), Unknown),
        (|it| it.put(&free(granted())), Down),
        (|it| it.nodes[PARIS].find(ProblemId::ServiceDisabled, Some(db())), Unknown),
        (|it| it.dead = Some(TIEBREAK), Degraded),
    ];
    for (change, expected) in changes {
        let mut world = World::new();
        world.after(5);
        change(&mut world);
        world.after(4);
        let Node { monitor, snapshot, .. } = &world.nodes[LYON];
        let outlook = monitor.outlook().unwrap();
        assert_eq!(outlook.condition(&outlook.facts(snapshot), &db()), Some(expected));
    }
}

#[test]
fn a_lost_holder_is_named_before_it_is_a_problem() {
    let mut world = World::new();
    world.dead = Some(PARIS);
    assert_eq!(world.after(4)[LYON], "");
    let Node { monitor, snapshot, .. } = &world.nodes[LYON];
    let unsettled = monitor.running(snapshot).unwrap().unsettled;
    assert_eq!(unsettled.as_deref(), Some("paris holds db, and is unreachable"));
}

#[test]
fn no_attestation_is_asked_for_unless_a_site_could_then_take_over() {
    let mut world = World::new();
    world.put(&held(Tenancy { takeover: Takeover::Confirmed, ..example::tenancy() }));
    world.nodes[LYON].status.standby = Some(Standby::Keep);
    world.dead = Some(PARIS);
    let problems = &world.after(80)[TIEBREAK];
    assert!(
        problems.contains("ticket-not-running") && !problems.contains("takeover-unconfirmed"),
        "{problems}"
    );
}

#[test]
fn a_site_that_fences_a_former_lease_is_unsettled() {
    let mut world = World::new();
    for (state, cause) in [(LocalState::Fencing, Some("lyon is still fencing db")), (LocalState::Idle, None)]
    {
        world.nodes[LYON].change_local(|local| local.state = state);
        world.after(5);
        let Node { monitor, snapshot, .. } = &world.nodes[TIEBREAK];
        let outlook = monitor.outlook().unwrap();
        let command = Command::Move(db(), id(LYON));
        assert_eq!(outlook.why_unsettled(snapshot).as_deref(), cause);
        assert_eq!(outlook.facts(snapshot).why_silent(&db(), id(LYON)).as_deref(), cause);
        assert!(outlook.facts(snapshot).give(&command, |_| false).is_ok(), "the move's stops are checked");
    }
}

#[test]
fn a_move_to_a_site_with_a_stuck_fence_has_its_stops_checked() {
    let mut world = World::new();
    world.nodes[LYON].change_local(|local| local.state = LocalState::Fencing);
    let review = Review { no_receipt: Some(NoReceipt::Nodes), ..Review::default() };
    for site in [PARIS, LYON] {
        let tickets = [(db(), review)].into_iter().collect();
        world.nodes[site].snapshot.view.reviews = Reviews { tickets, ..Reviews::default() }.into();
    }
    world.after(5);
    let Node { monitor, snapshot, .. } = &world.nodes[TIEBREAK];
    let outlook = monitor.outlook().unwrap();
    let command = Command::Move(db(), id(LYON));
    let before = outlook.facts(snapshot);
    let mut after = before.clone();
    assert_eq!(after.give(&command, |_| false), Err(CommandRefusal::Unreachable(id(LYON)).into()));
    after = after.with(Change::Recovered(id(LYON)));
    after.give(&command, |_| false).unwrap();
    let stops = before.stops(&after, [db()].iter());
    assert_matches!(&stops[..], [stop] if !stop.is_safe(), "{stops:?}");
}

#[test]
fn a_reachable_site_that_ignores_a_move_has_a_named_cause() {
    fn vacate(world: &mut World) {
        let intent = Intent { vacate: Some(example::tenancy().token), ..granted() };
        world.put(&TicketView { intent: Some(Arc::new(intent)), ..held(example::tenancy()) });
    }
    let stuck = |world: &mut World| {
        vacate(world);
        world.nodes[PARIS].snapshot.view.fence_up = false;
    };
    let fence =
        |world: &mut World| world.nodes[PARIS].change_local(|local| local.state = LocalState::Fencing);
    let cases: [(Fault, Option<&str>, bool); 6] = [
        (|_| {}, None, false),
        (fence, Some("paris is still fencing db"), false),
        (|it| it.dead = Some(PARIS), None, true),
        (vacate, Some("paris is still stopping db"), false),
        (stuck, Some("paris cannot prove that it has stopped: its fence daemon does not answer"), true),
        (|it| it.nodes[PARIS].host.is_commit_stuck = true, Some("paris cannot write to its state-dir"), true),
    ];
    for (fault, cause, is_refused) in cases {
        let mut world = World::new();
        fault(&mut world);
        world.after(10);
        let Node { monitor, snapshot, .. } = &world.nodes[LYON];
        let outlook = monitor.outlook().unwrap();
        let mut facts = outlook.facts(snapshot);
        assert_eq!(facts.why_silent(&db(), id(PARIS)).as_deref(), cause);
        let dry_run = facts.give(&Command::Move(db(), id(PARIS)), |_| false);
        assert_eq!(dry_run == Err(CommandRefusal::Unreachable(id(PARIS)).into()), is_refused, "{cause:?}");
    }
}

#[test]
fn the_dry_run_of_a_manual_move_names_a_cut_between_the_sites() {
    let mut world = World::new();
    for node in &mut world.nodes {
        let terms = Arc::make_mut(&mut node.settings).tickets.get_mut(&db()).unwrap();
        Arc::make_mut(terms).manual = Some(sitegate_protocol::Twice::Fence);
    }
    world.cuts.insert((PARIS, LYON));
    world.after(10);
    let Node { monitor, snapshot, .. } = &world.nodes[TIEBREAK];
    let outlook = monitor.outlook().unwrap();
    let mut facts = outlook.facts(snapshot);
    assert_eq!(facts.why_silent(&db(), id(PARIS)).as_deref(), Some("lyon receives nothing from paris"));
    let dry_run = facts.give(&Command::Move(db(), id(LYON)), |_| false);
    assert_eq!(dry_run, Err(CommandRefusal::Unreachable(id(PARIS)).into()));
}

#[test]
fn a_follower_is_no_problem_while_its_leader_hands_over() {
    for is_critical in [false, true] {
        let mut world = handing_over(&Needs { with: Some(db()), is_critical, ..Needs::default() });
        assert!(!world.after(10)[TIEBREAK].contains("ticket-not-running"));
        assert!(world.after(4)[TIEBREAK].contains("ticket-not-running"));
    }
}

/// paris gives db up, and web has these `needs`.
fn handing_over(needs: &Needs) -> World {
    let web = TicketName::new("web").unwrap();
    let mut world = World::new();
    let vacating = Intent { vacate: Some(example::tenancy().token), ..granted() };
    world.put(&TicketView { intent: Some(Arc::new(vacating)), ..held(example::tenancy()) });
    for node in &mut world.nodes {
        let settings = Arc::make_mut(&mut node.settings);
        settings.dependencies = Arc::new(Dependencies::new([(web.clone(), needs.clone())]).unwrap());
        settings.tickets.insert(web.clone(), Arc::clone(&settings.tickets[&db()]));
        // No site could start db now, as while a standby awaits the last writes.
        node.status.standby = node.status.standby.as_ref().map(|_| Standby::Keep);
        node.put(&web, &free(granted()), false);
    }
    world
}

/// Each cause that `node` sees, with its consequences in brackets.
fn causes(world: &World, node: usize) -> String {
    let of_cause = |cause: sitegate_api::Cause<'_>| {
        let consequences = Vec::from_iter(cause.consequences.iter().map(|it| it.id.as_str()));
        format!("{} [{}]", cause.problem.id, consequences.join(" "))
    };
    Vec::from_iter(sitegate_api::Cause::all(&world.nodes[node].problems).into_iter().map(of_cause)).join(", ")
}

#[test]
fn a_dead_host_is_one_cause_before_and_after_the_failover() {
    let mut world = World::new();
    world.dead = Some(PARIS);
    world.after(65);
    assert_eq!(causes(&world, LYON), "holder-unreachable [ticket-not-running quorum-at-risk]");
    world.put(&held(Tenancy { site: id(LYON), token: Token(514), ..example::tenancy() }));
    world.after(6);
    assert_eq!(causes(&world, LYON), "member-unreachable [no-failover-target quorum-at-risk]");
    world.nodes[LYON].find(ProblemId::ServiceDown, Some(db()));
    world.after(1);
    assert_eq!(
        causes(&world, LYON),
        "service-down [], member-unreachable [no-failover-target quorum-at-risk]"
    );
}

/// The ways to lose the arbitrator's vote, each with its problem, and its consequences apart from the failover.
const LOST_VOTES: [(Fault, &str, &[&str]); 4] = [
    (|it| it.dead = Some(TIEBREAK), "member-unreachable", &["quorum-at-risk"]),
    (
        |it| it.nodes[TIEBREAK].snapshot.view.standing = StandingView::Recovering,
        "member-not-voting",
        &["quorum-at-risk"],
    ),
    (|it| it.nodes[TIEBREAK].status.quarantined = true, "member-not-voting", &["quorum-at-risk"]),
    (|it| it.nodes[TIEBREAK].host.is_commit_stuck = true, "disk-fails", &[]),
];

#[test]
fn a_lost_vote_explains_a_failover_that_needs_it() {
    for (fault, cause, others) in LOST_VOTES {
        let mut world = World::new();
        fault(&mut world);
        world.after(10);
        let expected = format!("{cause} [{}]", [&["no-failover-target"], others].concat().join(" "));
        for node in (0..3).filter(|node| Some(*node) != world.dead) {
            assert_eq!(causes(&world, node), expected, "at {}", NAMES[node]);
        }
    }
}

#[test]
fn a_lost_vote_does_not_explain_a_site_in_standby() {
    for (fault, cause, others) in LOST_VOTES {
        let mut world = World::new();
        fault(&mut world);
        world.nodes[LYON].status.standby = Some(Standby::Keep);
        world.after(10);
        assert_eq!(causes(&world, LYON), format!("no-failover-target [], {cause} [{}]", others.join(" ")));
    }
}

#[test]
fn an_earlier_problem_or_a_lost_arbitrator_explains_no_degraded_replica() {
    for (dead, head_start_s, expected) in [
        (PARIS, 0, "holder-unreachable [quorum-at-risk replica-degraded]"),
        (PARIS, 30, "holder-unreachable [quorum-at-risk], replica-degraded []"),
        (TIEBREAK, 0, "member-unreachable [no-failover-target quorum-at-risk], replica-degraded []"),
    ] {
        let mut world = World::new();
        world.nodes[LYON].find(ProblemId::ReplicaDegraded, Some(db()));
        world.after(head_start_s);
        world.dead = Some(dead);
        world.after(10);
        assert!(causes(&world, LYON).contains(expected), "{}", causes(&world, LYON));
    }
}

#[test]
fn the_steps_of_a_slow_hand_over_add_up_to_an_outage() {
    let mut world = World::new();
    world.put(&free(granted()));
    assert_eq!(world.after(4), [""; 3]);
    world.put(&held(Tenancy { token: Token(513), ..example::tenancy() }));
    world.nodes[PARIS].change_local(|local| local.starting = true);
    assert_eq!(world.after(7), [""; 3]);
    assert_eq!(world.after(3), ["ticket-not-running"; 3]);
    let text = world.problem(LYON, &ProblemId::TicketNotRunning).text;
    assert_eq!(text, "clients are not served: db is starting at paris");
    world.nodes[PARIS].change_local(|local| local.starting = false);
    assert_eq!(world.after(1), [""; 3]);
}

#[test]
fn a_dead_holder_leaves_its_ticket_down_once_the_lease_has_expired() {
    let mut world = World::new();
    world.dead = Some(PARIS);
    world.after(200);
    let Node { monitor, snapshot, .. } = &world.nodes[LYON];
    assert_eq!(monitor.outlook().unwrap().unhealthy_groups(snapshot)[&db()], sitegate_api::Condition::Down);
}

#[test]
fn the_forecast_includes_the_last_slow_start() {
    let mut world = World::new();
    let usual_ms = world.forecast(LYON).within_ms.unwrap();
    let slow = Attribute { value: "45".into(), at: Date(BEGAN_MS) };
    let attributes =
        Attributes { of: [(sitegate_protocol::SLOW_START.into(), slow)].into(), ..Attributes::default() };
    world
        .put(&TicketView { attributes: vec![(id(PARIS), Arc::new(attributes))], ..held(example::tenancy()) });
    world.after(1);
    assert_eq!(world.forecast(LYON).within_ms, Some(usual_ms + 45_000));
}
