//! Bad input on the port is refused, logged once, and affects no other connection.

use std::assert_matches;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::json;
use sitegate_config::{Formation as FormationFile, MemberName, TlsFiles};
use sitegate_member::tls::{Credentials, Service, server_name};
use sitegate_member::wire::{
    ECHO, Hello, HelloReply, Lane, PACKET_BYTES_MAX, PADDING_BYTES_MAX, Packet, Refused, encode, probe,
};
use sitegate_protocol::{
    Body, Boot, Epoch, Frame, Header, Identity, Incarnation, Life, Lsn, MemberId, Nonce,
};
use sitegate_test_support::port::free_port;
use sitegate_test_support::wait::PATIENCE;

use crate::support::authority::Authority;
use crate::support::formation::{Daemon, Formation, MemberFiles, formation_toml};
use crate::support::http::{ask, get, post};
use crate::support::wait_for;

type Tls = StreamOwned<ClientConnection, TcpStream>;

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

fn tls(port: u16, config: Arc<ClientConfig>) -> Tls {
    StreamOwned::new(ClientConnection::new(config, server_name()).unwrap(), connect(port))
}

fn client(files: &TlsFiles, service: Service) -> Arc<ClientConfig> {
    Credentials::load(files).unwrap().client_to_any(service)
}

/// Whether the other side has closed the connection, with or without a reply.
fn is_closed(stream: &mut impl Read) -> bool {
    let mut rest = Vec::new();
    match stream.read_to_end(&mut rest) {
        Ok(_) => true,
        Err(error) => !matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut),
    }
}

/// A started formation in which paris holds `db`, which it must hold until the end.
struct Held {
    formation: Formation,
    daemons: Vec<Daemon>,
    token: serde_json::Value,
}

impl Held {
    fn new() -> Self {
        let (formation, daemons) = Formation::started();
        let lines = daemons[0].give(&json!({ "command": "grant", "ticket": "db", "site": "paris" }));
        let token = lines.last().unwrap()["token"].clone();
        assert!(token.is_u64(), "{lines:?}");
        for daemon in &daemons {
            wait_for("everybody to know", || (daemon.ticket("db")["token"] == token).then_some(()));
        }
        Self { formation, daemons, token }
    }

    fn port(&self) -> u16 {
        self.formation.members[0].port
    }

    fn is_unharmed(&self) {
        for daemon in &self.daemons {
            let ticket = daemon.ticket("db");
            assert_eq!((&ticket["holder"], &ticket["token"]), (&json!("paris"), &self.token));
        }
        assert_eq!(self.daemons[0].ticket("db")["local"]["state"], "held");
        assert_eq!(self.daemons[0].get("/healthz").status, 200);
    }
}

/// Connections that paris has turned away.
fn turned_away(held: &Held) -> u64 {
    let metrics = held.daemons[0].get("/metrics").body;
    let counted = metrics.lines().find_map(|line| line.strip_prefix("sitegate_connections_refused_total "));
    counted.unwrap().parse().unwrap()
}

/// A connection with the certificate of lyon, past the handshake.
fn as_lyon(held: &mut Held) -> (Tls, FormationFile) {
    let files = held.formation.authority.issue("sitegate://acme/member/lyon", -1..9);
    let paris: MemberName = "paris".parse().unwrap();
    let config = Credentials::load(&files).unwrap().client_to(&paris, Service::Peer);
    (tls(held.port(), config), held.formation.members[0].configuration().formation)
}

fn write_message(stream: &mut Tls, message: &[u8]) {
    stream.write_all(&u32::try_from(message.len()).unwrap().to_be_bytes()).unwrap();
    stream.write_all(message).unwrap();
    stream.flush().unwrap();
}

fn greet(stream: &mut Tls, hello: &Hello) -> HelloReply {
    write_message(stream, &hello.encode());
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut answer = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut answer).unwrap();
    HelloReply::decode(&answer).unwrap()
}

#[test]
fn a_member_that_talks_nonsense_is_cut_off_or_passed_over() {
    let mut held = Held::new();
    let oversized = (u32::try_from(PACKET_BYTES_MAX).unwrap() + 1).to_be_bytes().to_vec();
    let garbage = [&8_u32.to_be_bytes()[..], &[0xff; 8]].concat();
    for bytes in [oversized, garbage, probe(PADDING_BYTES_MAX + 1)] {
        let (mut stream, formation) = as_lyon(&mut held);
        assert_matches!(
            greet(&mut stream, &Hello::new(&formation, Lane::Bulk, 1)),
            HelloReply::Welcome { .. }
        );
        stream.write_all(&bytes).unwrap();
        assert!(is_closed(&mut stream));
    }
    // An invalid hello.
    let (mut stream, _) = as_lyon(&mut held);
    write_message(&mut stream, &[0xff; 9]);
    assert!(is_closed(&mut stream));

    // A frame with another member's id is dropped, but the connection stays.
    let (mut stream, formation) = as_lyon(&mut held);
    greet(&mut stream, &Hello::new(&formation, Lane::Pulse, 1));
    write_message(&mut stream, &encode(&frame_of(1)));
    wait_for("the frame to be counted", || {
        let metrics = held.daemons[0].get("/metrics").body;
        metrics.contains("sitegate_frames_refused_total{lane=\"pulse\"} 1").then_some(())
    });
    write_message(&mut stream, &encode(&frame_of(1)));
    held.formation.members[0].wait_for_log(&["dropped a frame", "member 2 claims to be member 1"]);
    held.is_unharmed();
}

#[test]
fn probes_are_echoed_in_version_2_and_version_1_is_still_spoken() {
    let mut held = Held::new();
    let (mut stream, formation) = as_lyon(&mut held);
    let hello = Hello::new(&formation, Lane::Bulk, 1);
    assert_matches!(greet(&mut stream, &hello), HelloReply::Welcome { version: 2, .. });
    for padding in [0, PADDING_BYTES_MAX] {
        stream.write_all(&probe(padding)).unwrap();
        let mut echo = [1];
        stream.read_exact(&mut echo).unwrap();
        assert_eq!(echo, ECHO);
    }

    assert!(held.daemons.remove(1).stop().success());
    let (mut stream, _) = as_lyon(&mut held);
    assert_matches!(
        greet(&mut stream, &Hello { newest: 1, ..hello }),
        HelloReply::Welcome { version: 1, .. }
    );
    wait_for("lyon to be shown as an older member", || {
        let lyon = held.daemons[0].get("/v1/status").json()["members"][1].clone();
        (lyon["protocol_version"] == 1 && lyon["version"].is_null()).then_some(())
    });
    let write = json!({ "command": "set-attribute", "ticket": "db", "attribute": "a", "value": "b", "if_version": 0 });
    let refused = held.daemons[0].give(&write).pop().unwrap();
    assert!(
        refused["code"] == "upgrade-needed" && refused["text"].as_str().unwrap().ends_with("lyon"),
        "{refused}"
    );
    // Version 1 has no probes, and a caller of that version hangs up on any byte.
    stream.write_all(&probe(0)).unwrap();
    let mut sent = Vec::new();
    let _closed = stream.read_to_end(&mut sent);
    assert!(sent.is_empty(), "{sent:?}");
}

fn frame_of(id: u8) -> Packet {
    let from = MemberId::new(id).unwrap();
    let life = Life { incarnation: Incarnation(1), nonce: Nonce(1) };
    let header =
        Header { epoch: Epoch(0), from, identity: Identity(1), life, lsn: Lsn(1), to: None, known: vec![] };
    Packet { sent: Boot(1), frame: Frame { header, bodies: vec![Body::Ping { seq: 1 }] } }
}

#[test]
fn versions_and_id_maps_that_do_not_fit_are_refused() {
    let mut held = Held::new();
    let (mut stream, formation) = as_lyon(&mut held);
    let newer = Hello { oldest: 9, newest: 9, ..Hello::new(&formation, Lane::Bulk, 1) };
    assert_eq!(greet(&mut stream, &newer), HelloReply::Refused(Refused::Version { oldest: 1, newest: 8 }));
    let (mut stream, formation) = as_lyon(&mut held);
    let other = Hello { id_map: [7; 32], ..Hello::new(&formation, Lane::Bulk, 1) };
    assert_eq!(greet(&mut stream, &other), HelloReply::Refused(Refused::IdMap));
    held.formation.members[0].wait_for_log(&["ERROR", "refused a member", "member=lyon"]);
    held.is_unharmed();
}

#[test]
fn members_with_other_id_maps_refuse_each_other_loudly() {
    let mut held = Held::new();
    let lyon = held.daemons.remove(1);
    assert!(lyon.stop().success());
    let files = &held.formation.members[1];
    let renumbered = formation_toml(&held.formation.members, "100ms").replace("id = 3", "id = 4");
    std::fs::write(files.directory.join("formation.toml"), renumbered).unwrap();
    // With its old store, the member would not even start.
    std::fs::remove_dir_all(files.state_dir()).unwrap();
    assert!(files.run(&["init"]).0.success());
    let lyon = files.start();
    for (who, other) in [(&held.daemons[0], "lyon"), (&lyon, "paris")] {
        wait_for("a warning", || {
            let warnings = who.get("/v1/status").json()["warnings"].to_string();
            warnings.contains(&format!("{other} and {} refuse each other", who.files.name)).then_some(())
        });
    }
    held.is_unharmed();
}

/// Opens a watch, and waits for the head of its answer.
fn watch(mut stream: Tls) -> (Tls, u16) {
    stream.write_all(get("/v1/watch").as_bytes()).unwrap();
    let mut head = *b"HTTP/1.1 000";
    stream.read_exact(&mut head).unwrap();
    (stream, std::str::from_utf8(&head[9..]).unwrap().parse().unwrap())
}

mod slow {
    use super::*;

    #[test]
    fn garbage_and_silence_are_turned_away() {
        let held = Held::new();
        // On a busy machine a member's own greeting may have taken too long.
        let before = turned_away(&held);
        // Garbage, half a TLS hello and plain HTTP are closed at once.
        for bytes in [&[0xff; 4096][..], b"\x16\x03\x01\x02\x00\x01\x00", b"GET / HTTP/1.1\r\n\r\n"] {
            let mut stream = connect(held.port());
            stream.write_all(bytes).unwrap();
            stream.shutdown(std::net::Shutdown::Write).unwrap();
            assert!(is_closed(&mut stream));
        }
        // Slow and silent clients are closed after a while, however many there are.
        let mut silent: Vec<TcpStream> = (0..40).map(|_| connect(held.port())).collect();
        let mut slow = connect(held.port());
        let began = Instant::now();
        while slow.write_all(&[0x16]).is_ok() && began.elapsed() < PATIENCE {
            std::thread::sleep(Duration::from_millis(200));
            held.is_unharmed();
        }
        assert!(began.elapsed() < Duration::from_secs(10), "a slow one was not cut off");
        assert!(silent.iter_mut().all(is_closed));
        held.is_unharmed();
        let log = held.formation.members[0].log();
        let complaints =
            log.lines().filter(|line| line.contains("WARN") && line.contains("address=127.0.0.1"));
        assert_eq!(complaints.count(), 1, "said once a minute:\n{log}");
        // A member's path check is refused too, if it comes while the silent clients fill all slots.
        assert!(turned_away(&held) - before >= 44);
    }

    #[test]
    fn certificates_decide_permissions() {
        let mut held = Held::new();
        let port = held.port();
        let mut other_ca = Authority::new(&held.formation.directory.path().join("other-pki"));
        let ours = &mut held.formation.authority;
        let outsider = TlsFiles {
            ca: ours.issue("sitegate://acme/viewer/x", -1..9).ca,
            ..other_ca.issue("sitegate://acme/operator/eve", -1..9)
        };
        // Our own client would refuse to present a wrong certificate, so it is made to trust that CA.
        let lenient = |files: &TlsFiles, ca: &TlsFiles, service| {
            let show = Credentials::load(&TlsFiles { ca: ca.ca.clone(), ..files.clone() }).unwrap();
            show.client_to_any(service)
        };
        let foreign_ca = lenient(&outsider, &other_ca.issue("sitegate://acme/viewer/y", -1..9), Service::Api);
        let mut stream = tls(port, foreign_ca);
        assert!(stream.write_all(get("/v1/status").as_bytes()).is_err() || is_closed(&mut stream));

        let refused = |uri: &str, service: Service, ours: &mut Authority| {
            let files = ours.issue(uri, -1..9);
            ask(tls(port, client(&files, service)), &get("/v1/status"))
        };
        assert!(refused("sitegate://other/operator/eve", Service::Api, ours).is_err(), "another formation");
        assert!(
            refused("sitegate://acme/member/nice", Service::Api, ours).is_err(),
            "no member of this formation"
        );
        assert!(refused("sitegate://acme/operator/alice", Service::Peer, ours).is_err(), "no peer");

        let operator = ours.issue("sitegate://acme/operator/alice", -1..9);
        let status = ask(tls(port, client(&operator, Service::Api)), &get("/v1/status")).unwrap();
        assert_eq!((status.status, &status.json()["member"]), (200, &json!("paris")));
        let pause = post("/v1/commands", &json!({ "command": "pause", "ticket": "db" }));
        let viewer = ours.issue("sitegate://acme/viewer/grafana", -1..9);
        assert_eq!(ask(tls(port, client(&viewer, Service::Api)), &get("/metrics")).unwrap().status, 200);
        assert_eq!(ask(tls(port, client(&viewer, Service::Api)), &pause).unwrap().status, 403);
        let done = ask(tls(port, client(&operator, Service::Api)), &pause).unwrap();
        assert_eq!(done.lines().last().unwrap()["event"], "done", "{}", done.body);
        assert_eq!(held.daemons[0].ticket("db")["intent_by"], "operator alice");
        held.is_unharmed();
    }

    #[test]
    fn other_means_the_site_without_the_ticket_to_a_workstation() {
        let mut held = Held::new();
        let operator = held.formation.authority.issue("sitegate://acme/operator/alice", -1..9);
        for (request, holder) in [(1, "lyon"), (1, "lyon"), (2, "paris")] {
            let moved = json!({ "command": "move", "ticket": "db", "site": "other", "request": request });
            let done = ask(tls(held.port(), client(&operator, Service::Api)), &post("/v1/commands", &moved));
            assert_eq!(done.unwrap().lines().last().unwrap()["holder"], holder);
        }
    }

    #[test]
    fn two_hosts_with_one_name_are_distinguished() {
        let mut held = Held::new();
        // Another host with the name and a certificate of paris, and a store of its own.
        let tls = held.formation.authority.issue("sitegate://acme/member/paris", -1..9);
        let impostor = MemberFiles {
            directory: held.formation.directory.path().join("impostor"),
            port: free_port(),
            ..held.formation.members[0].clone()
        };
        impostor.write(&formation_toml(&held.formation.members, "100ms"), &tls);
        assert!(impostor.run(&["init"]).0.success());
        let _running = impostor.start();
        wait_for("lyon to notice", || {
            let warnings = held.daemons[1].get("/v1/status").json()["warnings"].to_string();
            warnings.contains("paris is in quarantine and does not vote").then_some(())
        });
        // Longer than the lease: if the real paris were ignored now, it would lose the ticket.
        std::thread::sleep(Duration::from_secs(4));
        held.is_unharmed();
    }

    #[test]
    fn a_revoked_certificate_loses_its_open_connections() {
        let mut held = Held::new();
        let authority = &mut held.formation.authority;
        let crl = authority.revoke(&[]);
        let [bob, alice] =
            ["bob", "alice"].map(|name| authority.issue(&format!("sitegate://acme/operator/{name}"), -1..9));
        let reload = |held: &Held| {
            [0, 1].map(|site| {
                held.formation.members[site].api().post("/v1/reload", &json!({})).json()["changed"].clone()
            })
        };
        for site in &held.formation.members[..2] {
            let file = site.directory.join("member.toml");
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(file, format!("{text}crl = \"{}\"\n", crl.display())).unwrap();
        }
        reload(&held);
        let [(mut of_bob, _), (mut of_alice, _)] =
            [&bob, &alice].map(|files| watch(tls(held.port(), client(files, Service::Api))));

        // The serials of tiebreak and bob. The path of the list stays the same.
        held.formation.authority.revoke(&[3, 4]);
        assert_eq!(reload(&held), [json!(["certificates"]), json!(["certificates"])]);
        assert!(is_closed(&mut of_bob));
        held.formation.members[0].wait_for_log(&["closed a connection", "was revoked"]);
        for (asked, other) in [(0, 2), (1, 2), (2, 0), (2, 1)] {
            wait_for("tiebreak to be cut off", || {
                (held.daemons[asked].get("/v1/status").json()["members"][other]["reachable"] == false)
                    .then_some(())
            });
        }
        held.daemons[0].give(&json!({ "command": "pause", "ticket": "db" }));
        let mut lines = BufReader::new(&mut of_alice).lines();
        assert!(lines.any(|line| line.unwrap().contains("\"paused\":true")), "alice still watches");
        assert_eq!(held.daemons[0].ticket("db")["token"], held.token);
    }

    #[test]
    fn no_caller_can_shut_out_another() {
        let mut held = Held::new();
        let [greedy, viewer, operator] = ["viewer/greedy", "viewer/grafana", "operator/alice"].map(|who| {
            client(&held.formation.authority.issue(&format!("sitegate://acme/{who}"), -1..9), Service::Api)
        });
        let open = |config: &Arc<ClientConfig>| tls(held.port(), Arc::clone(config));
        let (mut taken, statuses): (Vec<_>, Vec<_>) = (0..17).map(|_| watch(open(&greedy))).unzip();
        assert_eq!(statuses, [200; 17]);
        assert_eq!(ask(open(&greedy), &get("/v1/watch")).unwrap().status, 503);
        // Connections that stay idle.
        let refusal = wait_for("the viewer to reach its limit", || {
            let mut idle = open(&greedy);
            idle.conn.complete_io(&mut idle.sock).unwrap();
            taken.push(idle);
            ask(open(&greedy), &get("/healthz")).ok().filter(|answer| answer.status != 200)
        });
        assert!(refusal.status == 503 && refusal.body.contains("too many connections"), "{refusal:?}");
        for other in [&viewer, &operator] {
            let (_watching, status) = watch(open(other));
            assert_eq!((status, ask(open(other), &get("/healthz")).unwrap().status), (200, 200));
        }
        held.is_unharmed();
    }

    #[test]
    fn a_body_that_is_too_long_or_never_ends_is_refused() {
        let (formation, _daemons) = Formation::started();
        let long = post("/v1/commands", &json!({ "reason": "x".repeat(64 * 1024) }));
        let short = post("/v1/commands", &json!({ "command": "pause", "ticket": "db" }));
        for request in [&long[..], &short[..short.len() - 1]] {
            let answer = ask(formation.members[0].api().connect().unwrap(), request).unwrap();
            assert!(answer.status == 400 && answer.body.contains("at most 64 KiB"), "{answer:?}");
        }
    }

    #[test]
    fn an_expired_operator_is_out_and_an_expired_member_is_not() {
        let (mut formation, mut daemons) = Formation::started();
        let end = SystemTime::now() + Duration::from_secs(4);
        let config =
            client(&formation.authority.issue_until("sitegate://acme/operator/alice", end), Service::Api);
        let port = formation.members[0].port;
        let (mut watching, status) = watch(tls(port, config.clone()));
        assert_eq!(status, 200);
        assert!(is_closed(&mut watching));
        formation.members[0]
            .wait_for_log(&["closed a connection", "the certificate of operator alice expired"]);
        assert!(ask(tls(port, config), &get("/healthz")).is_err());

        let expired = formation.authority.issue("sitegate://acme/member/lyon", -9..-1);
        assert!(daemons.remove(1).stop().success());
        let lyon = &formation.members[1];
        lyon.write(&formation_toml(&formation.members, "100ms"), &expired);
        let _lyon = lyon.start();
        wait_for("a warning about lyon's certificate", || {
            let status = daemons[0].get("/v1/status").json();
            let member = status["members"][1].clone();
            let warned = status["warnings"].to_string().contains("the certificate of lyon expired on");
            (warned && member["reachable"] == true).then_some(())
        });
    }

    #[test]
    fn earlier_versions_are_refused_once_the_formation_has_changed() {
        let mut held = Held::new();
        let (mut before, formation) = as_lyon(&mut held);
        let earlier = Hello { newest: 2, ..Hello::new(&formation, Lane::Bulk, 1) };
        let paris = &held.daemons[0];
        let text = format!("{}[ticket.web]\n", paris.get("/v1/config").json()["text"].as_str().unwrap());
        paris.change("/v1/config", &json!({ "text": text }));
        assert_eq!(
            greet(&mut before, &earlier),
            HelloReply::Refused(Refused::Version { oldest: 3, newest: 8 })
        );
        paris.files.wait_for_log(&["refused a member", "needs a later one: upgrade it"]);
    }
}
