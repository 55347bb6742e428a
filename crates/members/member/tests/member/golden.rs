//! The bytes of every released version of the members' protocol, as files. A released file is never changed:
//! if this test fails for one, members of two releases could not talk to each other.
//!
//! While a version is not released yet,
//! `SITEGATE_WRITE_GOLDEN=1 cargo test -p sitegate-member --test member golden::` writes its file again.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use sitegate_api::{Bar, ProblemId, ServiceState, Severity};
use sitegate_assess::{Ledger, Readiness, ReportedLink, ReportedProblem, Runs};
use sitegate_member::wire::{
    self, ECHO, Extras, Hello, HelloReply, Lane, Packet, Refused, Sender, decode, encode, encode_greeting,
    probe,
};
use sitegate_protocol::{
    Accepted, Author, Ballot, Body, Boot, Claim, Done, Epoch, Errand, Frame, FreeReason, Header, Identities,
    Identity, Incarnation, Intent, Key, Life, Lsn, MemberId, Nonce, Ownership, Register, Reply, RequestId,
    Span, Standby, StandbyMode, Sureness, Takeover, Takeovers, Tenancy, TicketName, TicketRefusal, Token,
    Value, Wanted,
};
use sitegate_protocol::{
    Attribute, Attributes, Date, MemberEntry, MemberStatus, Membership, MembershipPhase, Profile, Revision,
    Role, SurveyReply, Writers,
};

const VERSION_1: &str = include_str!("../golden/version-1.txt");
const VERSION_2: &str = include_str!("../golden/version-2.txt");
const VERSION_3: &str = include_str!("../golden/version-3.txt");
const VERSION_4: &str = include_str!("../golden/version-4.txt");
const VERSION_5: &str = include_str!("../golden/version-5.txt");
const VERSION_6: &str = include_str!("../golden/version-6.txt");

fn member(id: u8) -> MemberId {
    MemberId::new(id).unwrap()
}

fn ticket(name: &str) -> TicketName {
    TicketName::new(name).unwrap()
}

fn ballot(round: u64, member: u8) -> Ballot {
    Ballot::new(round, member)
}

fn life(incarnation: u64, nonce: u64) -> Life {
    Life { incarnation: Incarnation(incarnation), nonce: Nonce(nonce) }
}

fn held() -> Value {
    Value::Ownership(Ownership::Held(Tenancy {
        site: member(1),
        incarnation: Incarnation(4),
        token: Token(1793),
        expire: Span::from_secs(60),
        acquire_after: Span::from_secs(45),
        takeover: Takeover::Confirmed,
        has_deadline: false,
        takeovers: Takeovers { count: 2, under: 5 },
    }))
}

fn free() -> Ownership {
    Ownership::Free { last_token: Token(1793), proof: FreeReason::Receipt, takeovers: Takeovers::NONE }
}

fn intent() -> Value {
    Value::Intent(Arc::new(Intent {
        version: 5,
        wanted: Wanted::Managed { preferred: Some(member(2)) },
        vacate: Some(Token(1793)),
        attested: None,
        paused: true,
        author: Author { who: "root (sudo by alice)".into(), via: Some(member(3)) },
        reason: "maintenance".into(),
        request: 0x0102_0304_0506_0708,
    }))
}

fn standby() -> Value {
    let author = Author { who: "operator bob".into(), via: Some(member(1)) };
    Value::Standby(Standby { version: 1, mode: StandbyMode::Vacate, author, request: 9 })
}

fn identities() -> Identities {
    let of = (1..=3).map(|id| (member(id), Identity(u128::from(id) << 96 | 0xabcd))).collect();
    Identities { epoch: Epoch(2), of }
}

fn register() -> Register {
    let mut register = Register::default();
    register.accept(ballot(7, 1), &held()).unwrap();
    register.promise(ballot(8, 2)).unwrap();
    register
}

fn accepted(value: Value) -> Accepted {
    Accepted { ballot: ballot(7, 1), value, adopted: false }
}

/// The bodies about manual tickets.
fn manual() -> Vec<(&'static str, Body)> {
    let db = ticket("db");
    let id = RequestId(0x1122_3344_5566_7788);
    vec![
        (
            "claim",
            Body::Chosen {
                key: Key::Claim(db.clone(), member(2)),
                ballot: ballot(7, 2),
                value: Value::Claim(Claim { token: Token(1794), held: true }),
            },
        ),
        ("entrust", Body::Entrust { ticket: db, id, errand: Errand::TakeUnasked, turn: Some(RequestId(5)) }),
        ("turn", Body::Turn { id, turn: RequestId(5) }),
        ("entrusted", Body::Entrusted { id, reply: Reply::Done(Done::Held(member(2), Token(1794))) }),
    ]
}

/// One body of each kind.
fn bodies() -> Vec<(&'static str, Body)> {
    let db = ticket("db");
    let id = RequestId(0x1122_3344_5566_7788);
    let key = Key::Ownership(db.clone());
    let accept =
        |desired| Body::Accept { key: key.clone(), ballot: ballot(7, 1), value: held(), attempt: 3, desired };
    let known = BTreeMap::from([(member(1), Identity(5))]);
    let mut bodies = vec![
        ("prepare", Body::Prepare { key: key.clone(), ballot: ballot(7, 1), rank: 1 }),
        (
            "promise",
            Body::Promise {
                key: key.clone(),
                ballot: ballot(8, 2),
                accepted: Some(Box::new(accepted(held()))),
                context: vec![
                    (Key::Intent(db.clone()), accepted(intent())),
                    (Key::Standby(member(2)), accepted(standby())),
                ],
            },
        ),
        ("nack", Body::Nack { key: key.clone(), ballot: ballot(7, 1), promised: ballot(300, 2) }),
        (
            "leased",
            Body::Leased {
                ticket: db.clone(),
                ballot: ballot(8, 2),
                holder: member(1),
                remaining: Span::from_millis(41_500),
            },
        ),
        ("accept", accept(None)),
        ("accept-with-wish", accept(Some(ballot(300, 1)))),
        ("accepted", Body::Accepted { key: key.clone(), ballot: ballot(7, 1), attempt: 3 }),
        ("chosen", Body::Chosen { key: Key::Intent(db.clone()), ballot: ballot(7, 1), value: intent() }),
        ("heartbeat", Body::Heartbeat { seq: 70_000 }),
        (
            "ack",
            Body::Ack { seq: 70_000, support: u128::MAX / 3, chosen: u128::MAX / 5, clock: Boot(1 << 50) },
        ),
        ("ping", Body::Ping { seq: 70_001 }),
        ("pong", Body::Pong { seq: 70_001 }),
        ("forgo", Body::Forgo { tickets: vec![(db.clone(), ballot(7, 1))] }),
        ("list-ask", Body::ListAsk { seq: Some(70_000), after: Some(db.clone()) }),
        (
            "listing",
            Body::Listing {
                seq: None,
                after: None,
                entries: vec![(db.clone(), ballot(7, 1)), (ticket("web/main"), ballot(9, 1))],
                support: 77,
                last: true,
            },
        ),
        (
            "compare",
            Body::Compare {
                after: Some(Key::Identities),
                entries: vec![(Key::Standby(member(2)), ballot(2, 3))],
                last: false,
            },
        ),
        ("want", Body::Want { keys: vec![key.clone(), Key::Identities] }),
        ("settle", Body::Settle { ticket: db.clone(), id }),
        (
            "settled",
            Body::Settled {
                ticket: db.clone(),
                id,
                ownership: free(),
                intent: intent().intent().cloned().map(Arc::new),
            },
        ),
        ("willing", Body::Willing { ticket: db.clone(), id }),
        (
            "willingness",
            Body::Willingness { ticket: db.clone(), id, refusal: Some(TicketRefusal::CheckFailed) },
        ),
        ("heard-ask", Body::HeardAsk { site: member(1), id }),
        ("heard", Body::Heard { id }),
        ("meet", Body::Meet { ask: id }),
        ("met", Body::Met { ask: id, identities: known, bootstrapped: Some(identities()) }),
        ("recover-ask", Body::RecoverAsk { after: Some(key.clone()) }),
        (
            "recover-page",
            Body::RecoverPage {
                after: None,
                registers: vec![(key, register())],
                last: true,
                sureness: Sureness::Unsure,
            },
        ),
        ("epoch", Body::Epoch { ballot: ballot(4, 2), identities: identities() }),
        ("rolled-back", Body::RolledBack { incarnation: Incarnation(9), lsn: Lsn(1234) }),
    ];
    bodies.extend(manual());
    bodies
}

fn packet(body: Body) -> Packet {
    let header = Header {
        epoch: Epoch(2),
        from: member(1),
        identity: Identity(0xabcd),
        life: life(4, 99),
        lsn: Lsn(1000),
        to: Some(Nonce(88)),
        known: vec![(member(2), life(2, 88)), (member(3), life(1, 77))],
    };
    Packet { sent: Boot(123_456_789_000), frame: Frame { header, bodies: vec![body] } }
}

fn hello() -> Hello {
    Hello {
        oldest: 1,
        newest: 1,
        id_map: [0x11; 32],
        configuration: [0x22; 32],
        lane: Lane::Bulk,
        boot: 0x0011_2233_4455_6677_8899_aabb_ccdd_eeff,
    }
}

fn answers() -> [(&'static str, HelloReply); 3] {
    [
        ("welcome", HelloReply::Welcome { version: 1, configuration: [0x33; 32] }),
        ("refused-version", HelloReply::Refused(Refused::Version { oldest: 1, newest: 1 })),
        ("refused-id-map", HelloReply::Refused(Refused::IdMap)),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap()).collect()
}

/// The lines of a golden file, without comments.
fn lines(file: &str) -> BTreeMap<&str, Vec<u8>> {
    let lines = file.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(": ").unwrap()).map(|(name, text)| (name, unhex(text))).collect()
}

#[test]
fn version_1_is_written_as_ever() {
    let golden = lines(VERSION_1);
    let mut written: Vec<(String, Vec<u8>)> = vec![("hello".into(), hello().encode())];
    written.extend(answers().map(|(name, answer)| (name.to_owned(), answer.encode())));
    written
        .extend(bodies().into_iter().map(|(name, body)| (format!("packet/{name}"), encode(&packet(body)))));
    if std::env::var_os("SITEGATE_WRITE_GOLDEN").is_some() {
        return rewrite("version-1.txt", VERSION_1, &written);
    }
    for (name, bytes) in &written {
        assert_eq!(golden.get(name.as_str()).map(|bytes| hex(bytes)), Some(hex(bytes)), "{name}");
    }
    assert_eq!(golden.len(), written.len(), "something is in the file that nobody writes");
}

fn rewrite(name: &str, before: &str, written: &[(String, Vec<u8>)]) {
    let comments = before.lines().filter(|line| line.starts_with('#')).map(str::to_owned);
    let messages = written.iter().map(|(name, bytes)| format!("{name}: {}", hex(bytes)));
    let text = comments.chain(messages).collect::<Vec<_>>().join("\n") + "\n";
    let file = format!("{}/tests/golden/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::write(file, text).unwrap();
}

#[test]
fn version_1_is_read_as_ever() {
    let golden = lines(VERSION_1);
    assert_eq!(Hello::decode(&golden["hello"]).unwrap(), hello());
    for (name, answer) in answers() {
        assert_eq!(HelloReply::decode(&golden[name]).unwrap(), answer);
    }
    for (name, body) in bodies() {
        let read: Packet = decode(&golden[format!("packet/{name}").as_str()]).unwrap();
        assert_eq!(read, packet(body), "{name}");
    }
}

#[test]
fn version_2_is_written_and_read_as_ever() {
    let golden = lines(VERSION_2);
    let extras = |is_path_check| Extras { release: "0.1.0".into(), is_path_check };
    let hello = Hello { newest: 2, ..hello() };
    let welcome = HelloReply::Welcome { version: 2, configuration: [0x33; 32] };
    let written = BTreeMap::from([
        ("hello", encode(&(&hello, extras(false)))),
        ("hello-path-check", encode(&(&hello, extras(true)))),
        ("welcome", encode(&(welcome, extras(false)))),
        ("probe", probe(0)),
        ("probe-padded", probe(3)),
        ("echo", ECHO.to_vec()),
    ]);
    assert_eq!(golden, written);
    assert_eq!(Hello::decode(&golden["hello"]).unwrap(), hello);
    assert_eq!(Extras::of::<Hello>(&golden["hello-path-check"]), Some(extras(true)));
    assert_eq!(HelloReply::decode(&golden["welcome"]).unwrap(), welcome);
    assert_eq!(Extras::of::<HelloReply>(&golden["welcome"]), Some(extras(false)));
    assert_eq!(Extras::of::<Hello>(&lines(VERSION_1)["hello"]), None);
}

fn membership(phase: MembershipPhase) -> Arc<Membership> {
    let profile =
        |name: &str, role| Profile { name: name.into(), role, addresses: vec![format!("{name}.test:9929")] };
    let entry = |name, role, status| MemberEntry {
        profile: profile(name, role),
        status,
        readmitted: name == "paris",
    };
    Arc::new(Membership {
        identities: Identities {
            epoch: Epoch(6),
            of: BTreeMap::from([(member(1), Identity(11)), (member(3), Identity(33))]),
        },
        members: BTreeMap::from([
            (member(1), entry("paris", Role::Site, MemberStatus::Voter)),
            (member(3), entry("tiebreak", Role::Arbitrator, MemberStatus::Leaving)),
            (member(4), entry("rome", Role::Site, MemberStatus::Joining)),
        ]),
        retired: BTreeMap::from([(member(2), profile("lyon", Role::Site))]),
        phase,
        floor: 300,
        purged: vec![(Key::Intent(ticket("old")), ballot(4, 2))],
        recoveries: 1,
        author: Author::none(),
        reason: "drill".into(),
    })
}

fn bodies_of_version_3() -> [(&'static str, Body); 5] {
    let text = "formation = \"acme\"\n".into();
    let reason = "drill".into();
    let revision = Revision { version: 2, text, author: Author::none(), reason, at: Date(1_800_000_000_000) };
    let report = SurveyReply {
        votes: true,
        carried_over: false,
        highest: 299,
        finals: 7,
        heard: [member(1), member(3)].into(),
        supporters: Some([member(1)].into()),
        guarded: [member(2)].into(),
        holding: [(member(2), ticket("db"))].into(),
    };
    let carrying_over = membership(MembershipPhase::CarryingOver { before: [member(1), member(3)].into() });
    let chosen = |key, value| Body::Chosen { key, ballot: ballot(7, 1), value };
    [
        ("membership", Body::Membership { ballot: ballot(7, 1), membership: carrying_over }),
        (
            "chosen-membership",
            chosen(Key::Identities, Value::Membership(membership(MembershipPhase::AfterRecovery))),
        ),
        ("chosen-configuration", chosen(Revision::CURRENT, Value::Configuration(Arc::new(revision)))),
        ("survey", Body::Survey { asked: Boot(5), purged: vec![(Key::Intent(ticket("old")), ballot(4, 2))] }),
        ("surveyed", Body::Surveyed { asked: Boot(5), report: Box::new(report) }),
    ]
}

#[test]
fn version_3_is_written_and_read_as_ever() {
    let extras = Extras { release: "0.1.0".into(), is_path_check: false };
    let new = Sender { id: member(4), rank: None };
    let old = Sender { id: member(1), rank: Some((1, Epoch(6))) };
    let answer = |answer: HelloReply| encode_greeting(&answer, &extras, old);
    let handshake = [
        ("hello", encode_greeting(&Hello { newest: 3, ..hello() }, &extras, new)),
        ("welcome", answer(HelloReply::Welcome { version: 3, configuration: [0x33; 32] })),
        ("refused-not-listed", answer(HelloReply::Refused(Refused::NotListed))),
        ("refused-caller-retired", answer(HelloReply::Refused(Refused::CallerRetired))),
        ("refused-retired", answer(HelloReply::Refused(Refused::Retired))),
        ("membership", encode(&membership(MembershipPhase::Settled))),
    ];
    let mut written: Vec<_> = handshake.into_iter().map(|(name, bytes)| (name.to_owned(), bytes)).collect();
    written
        .extend(bodies_of_version_3().map(|(name, body)| (format!("packet/{name}"), encode(&packet(body)))));
    if std::env::var_os("SITEGATE_WRITE_GOLDEN").is_some() {
        return rewrite("version-3.txt", VERSION_3, &written);
    }
    let golden = lines(VERSION_3);
    assert_eq!(golden, written.iter().map(|(name, bytes)| (name.as_str(), bytes.clone())).collect());
    assert_eq!(Sender::of::<Hello>(&golden["hello"]), Some(new));
    assert_eq!(Sender::of::<HelloReply>(&golden["welcome"]), Some(old));
    assert_eq!(Sender::of::<Hello>(&lines(VERSION_2)["hello"]), None);
    for (name, body) in bodies_of_version_3() {
        assert!(body.is_of_changing_formation(), "{name}");
        assert_eq!(
            decode::<Packet>(&golden[format!("packet/{name}").as_str()]).unwrap(),
            packet(body),
            "{name}"
        );
    }
}

fn report_of_version_4() -> sitegate_assess::PeerReport {
    let mut services = Runs::default();
    let mut refusals = Runs::default();
    services.push(&ticket("db"), Some(ServiceState::Down));
    refusals.push(&ticket("web"), Some(sitegate_protocol::TicketRefusal::Resting));
    sitegate_assess::PeerReport {
        presence: 7,
        boot_began_ms: 1_800_000_000_000,
        standing: sitegate_api::Standing::Voting,
        fence_up: true,
        suspension: Some(Bar::Disk),
        departing: false,
        fence_failing: 2,
        links: vec![ReportedLink {
            member: member(3),
            reachable: false,
            round_trip_us: Some(900),
            presence: Some(5),
        }],
        holdings: 99,
        services,
        refusals,
        problems: vec![ReportedProblem {
            id: ProblemId::ServiceDown,
            severity: Severity::Critical,
            ticket: Some(ticket("db")),
            member: Some(member(2)),
            started_ms: 1_800_000_060_000,
            occurrence: 11,
            is_summary: false,
            text: "db is down at lyon".into(),
            handover_after_ms: None,
        }],
        readiness: Readiness::default(),
        ledger: Ledger::default(),
    }
}

#[test]
fn version_4_is_read_as_ever_and_begins_every_later_report() {
    let golden = &lines(VERSION_4)["report"][4..];
    let report = report_of_version_4();
    assert!(wire::report_message(&report)[4..].starts_with(golden));
    assert_eq!(wire::decode_report(golden).unwrap(), report);
}

#[test]
fn version_6_is_read_as_ever_and_version_8_adds_the_pages() {
    let mut readiness =
        Readiness { cannot_commit: true, quarantined: vec![member(3)], ..Readiness::default() };
    readiness.unready.push(&ticket("web"), Some(()));
    readiness.plan_faults.push(&ticket("db"), Some(sitegate_protocol::NoReceipt::Nodes));
    readiness.resets.push(&ticket("db"), Some(()));
    let mut report = sitegate_assess::PeerReport { readiness, ..report_of_version_4() };
    report.problems[0].handover_after_ms = Some(30_000);
    let golden = &lines(VERSION_6)["report"][4..];
    assert_eq!(wire::decode_report(golden).unwrap(), report);

    report.ledger =
        serde_json::from_str(r#"[[{"number": 7, "level": "Critical", "subject": 300}, true]]"#).unwrap();
    let golden = [golden, &[1, 7, 1, 0xac, 2, 1]].concat();
    assert_eq!(hex(&golden), hex(&wire::report_message(&report)[4..]));
    assert_eq!(wire::decode_report(&[&golden, &b"a later field"[..]].concat()).unwrap(), report);
}

fn bodies_of_version_5() -> Vec<(&'static str, Body)> {
    let of = [("in-sync".into(), Attribute { value: "yes".into(), at: Date(1_800_000_000_000) })].into();
    let value = Value::ConditionalAttributes(
        Arc::new(Attributes { version: 3, of, request: 33 }),
        Arc::new(Writers { token: Some(Token(514)), earlier: vec![22, 11] }),
    );
    let key = Key::Attributes(ticket("db"), member(2));
    let ballot = ballot(7, 1);
    let mut register = Register::default();
    register.accept(ballot, &value).unwrap();
    let accepted = register.accepted().unwrap().clone();
    let promise = |key, accepted, context| Body::Promise { key, ballot, accepted, context };
    let asked = sitegate_protocol::Now { boot: Boot(5), raw: sitegate_protocol::Raw(6) };
    let refusal = Some(sitegate_protocol::TicketRefusal::Dependency);
    vec![
        ("started-ask", Body::StartedAsk { ticket: ticket("db"), asked }),
        ("started", Body::Started { ticket: ticket("db"), asked, token: Token(514) }),
        ("willingness-dependency", Body::Willingness { ticket: ticket("db"), id: RequestId(7), refusal }),
        (
            "accept-conditional",
            Body::Accept { key: key.clone(), ballot, value: value.clone(), attempt: 1, desired: None },
        ),
        ("chosen-conditional", Body::Chosen { key: key.clone(), ballot, value }),
        ("promise-conditional", promise(key.clone(), Some(Box::new(accepted.clone())), Vec::new())),
        (
            "promise-related-conditional",
            promise(Key::Ownership(ticket("db")), None, vec![(key.clone(), accepted)]),
        ),
        (
            "recover-page-conditional",
            Body::RecoverPage {
                after: None,
                registers: vec![(key, register)],
                last: true,
                sureness: Sureness::Sure,
            },
        ),
    ]
}

#[test]
fn version_5_is_written_and_read_as_ever() {
    let bodies = bodies_of_version_5().into_iter();
    let written: Vec<_> =
        bodies.map(|(name, body)| (format!("packet/{name}"), encode(&packet(body)))).collect();
    if std::env::var_os("SITEGATE_WRITE_GOLDEN").is_some() {
        return rewrite("version-5.txt", VERSION_5, &written);
    }
    let golden = lines(VERSION_5);
    assert_eq!(golden, written.iter().map(|(name, bytes)| (name.as_str(), bytes.clone())).collect());
    for (name, body) in bodies_of_version_5() {
        assert!(body.needs_version_5(), "{name}");
        assert_eq!(
            decode::<Packet>(&golden[format!("packet/{name}").as_str()]).unwrap(),
            packet(body),
            "{name}"
        );
    }
    assert!(!bodies_of_version_3().iter().any(|(_, body)| body.needs_version_5()));
}

#[test]
fn hand_back_has_the_bytes_of_version_7_and_reaches_no_older_member() {
    let wanted = Wanted::HandedBack(sitegate_protocol::HandedBack { to: member(2), is_stopped: true });
    assert_eq!(postcard::to_vec(&wanted).unwrap(), [3, 2, 1]);
    let (intent, ballot) = (Arc::new(Intent { wanted, ..Intent::initial() }), ballot(7, 1));
    let mut register = Register::default();
    register.accept(ballot, &Value::Intent(Arc::clone(&intent))).unwrap();
    let context = vec![(Key::Intent(ticket("db")), register.accepted().unwrap().clone())];
    assert!(
        Body::Promise { key: Key::Ownership(ticket("db")), ballot, accepted: None, context }
            .needs_version_7()
    );
    assert!(
        Body::Settled {
            ticket: ticket("db"),
            id: RequestId(7),
            ownership: Ownership::NEVER,
            intent: Some(intent)
        }
        .needs_version_7()
    );
    assert!(!bodies_of_version_5().iter().any(|(_, body)| body.needs_version_7()));
}
