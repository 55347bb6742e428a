//! The health check for load balancers.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::json;
use sitegate_test_support::port::free_port;
use sitegate_test_support::wait::wait_for;

use crate::fixture::{Fixture, SITES};

/// The status code and the body; `None` if the connection fails.
fn ask(port: u16, request: &str) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    let mut reply = String::new();
    stream.write_all(format!("{request} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    stream.read_to_string(&mut reply).ok()?;
    let (head, body) = reply.split_once("\r\n\r\n")?;
    Some(format!("{} {body}", head.split(' ').nth(1)?).trim().to_owned())
}

fn expect(port: u16, request: &str, reply: &str) {
    wait_for(&format!("{request} to give {reply}"), || (ask(port, request)? == reply).then_some(()));
}

fn prepend(fixture: &Fixture, site: &str, line: &str) {
    let file = fixture.of(site, "member.toml");
    fs::write(&file, format!("{line}\n{}", fs::read_to_string(&file).unwrap())).unwrap();
}

#[test]
fn check_passes_from_the_end_of_the_start_until_the_stop() {
    let fixture = Fixture::new();
    let port = free_port();
    let tickets = ["db", "a/hand"];
    fixture.write_manual_tickets(
        "[ticket-defaults]\nacquire-after = \"5s\"\n[ticket.db]\n[ticket.\"a/hand\"]\nmanual = true\n",
    );
    prepend(&fixture, "paris", &format!("health-listen = \"127.0.0.1:{port}\""));
    // Each hook runs until the test removes its file.
    let running = fixture.of("paris", "running");
    let hook = format!("touch {0}; while [ -e {0} ]; do sleep 0.02; done", running.display());
    let hook = format!("{{ command = [\"{}\"], within = \"5m\" }}", fixture.script("paris", "hook", &hook));
    let resource =
        |name| format!("[resource.\"{name}\"]\nstart = {hook}\nstop = {hook}\nfence = []\nunfenced = true\n");
    let fenced =
        format!("state-dir = \"fstate\"\nruntime-dir = \"frun\"\n{}", tickets.map(resource).concat());
    fs::write(fixture.of("paris", "fenced.toml"), fenced).unwrap();

    let squatter = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let _fenced = SITES.map(|site| fixture.start_fenced(site));
    let _sites = SITES.map(|site| fixture.start(site));
    fixture.wait_for_log("paris", &["health-listen", "in use"]);
    SITES.iter().for_each(|site| fixture.wait_until_voting(site));
    let is_reported = || fixture.get("paris", "/v1/problems").json().to_string().contains("`health-listen`");
    wait_for("the problem", || is_reported().then_some(()));
    drop(squatter);
    wait_for("the end of the problem", || (!is_reported()).then_some(()));
    wait_for("the fence daemon", || {
        (fixture.get("paris", "/v1/status").json()["fence"] == "up").then_some(())
    });
    expect(port, "GET /tickets/nope", "503 unknown ticket");
    for header in ["PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n", "\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0caddressports"]
    {
        expect(port, &format!("{header}GET /tickets/nope"), "503 unknown ticket");
    }
    expect(port, "GET /v1/status", "404 ask for /tickets/NAME");
    expect(port, "POST /tickets/db", "405");

    for ticket in tickets {
        let get = format!("GET /tickets/{ticket}");
        let during_hook = |command: &str| {
            let command =
                json!({ "command": command, "ticket": ticket, "site": "paris", "timeout_ms": 60_000 });
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    let ended = fixture.give("paris", &command);
                    assert_eq!(ended["event"], "done", "{command}: {ended}");
                });
                wait_for("the hook", || running.exists().then_some(()));
                let reply = wait_for("a reply", || ask(port, &get));
                fs::remove_file(&running).unwrap();
                assert!(reply.starts_with("503"), "{command}: {reply}");
            });
        };
        expect(port, &get, "503 not held here");
        during_hook("grant");
        expect(port, &get, "200 started");
        expect(port, &get.replace("GET", "HEAD"), "200");
        expect(port, &get.replace("GET", "OPTIONS"), "200 started");
        during_hook("revoke");
    }
}

#[test]
fn check_passes_across_a_restart_and_fails_before_a_delayed_stop() {
    let fixture = Fixture::new();
    let port = free_port();
    fixture.write_tickets("[ticket.db]\nexpire = \"10m\"\nacquire-after = \"5s\"\n");
    fixture.write_member("paris", "stop-delay = \"10m\"");
    prepend(&fixture, "paris", &format!("health-listen = \"127.0.0.1:{port}\""));
    let stopped = fixture.of("paris", "stopped");
    let fenced = format!(
        "state-dir = \"fstate\"\nruntime-dir = \"frun\"\n[resource.db]\nfence = []\nunfenced = true\n\
         start = {{ command = [\"/bin/true\"], within = \"1m\" }}\n\
         stop = {{ command = [\"/bin/touch\", {stopped:?}], within = \"1m\" }}\n"
    );
    fs::write(fixture.of("paris", "fenced.toml"), fenced).unwrap();
    let _fenced = SITES.map(|site| fixture.start_fenced(site));
    let daemons = SITES.map(|site| fixture.start(site));
    SITES.iter().for_each(|site| fixture.wait_until_voting(site));
    let give = |command| fixture.give("paris", &command)["event"].clone();
    wait_for("the fence daemon", || {
        (fixture.get("paris", "/v1/status").json()["fence"] == "up").then_some(())
    });
    assert_eq!(give(json!({ "command": "grant", "ticket": "db", "site": "paris" })), "done");
    expect(port, "GET /tickets/db", "200 started");

    // Without a quorum, the new process cannot resume the lease.
    drop(daemons);
    let _paris = fixture.start("paris");
    assert_eq!(wait_for("the health check", || ask(port, "GET /tickets/db")), "200 started");
    let _lyon = fixture.start("lyon");
    wait_for("the lease", || {
        let local = &fixture.get("paris", "/v1/status").json()["tickets"][0]["local"];
        (local["state"] == "held" && local["starting"] == false).then_some(())
    });

    std::thread::scope(|scope| {
        scope.spawn(|| give(json!({ "command": "revoke", "ticket": "db" })));
        expect(port, "GET /tickets/db", "503 not held here");
        assert_eq!(give(json!({ "command": "revoke", "ticket": "db", "no_stop": true })), "done");
    });
    assert!(!stopped.exists());
}

#[test]
fn a_wrong_address_is_refused() {
    let fixture = Fixture::new();
    for (written, cause) in [
        ("9930", "list"),
        ("\"9930\"", "not an IP address and port"),
        ("[\"[::]:1\", \"127.0.0.1:1\"]", "already listens"),
    ] {
        fixture.write_member("paris", "");
        prepend(&fixture, "paris", &format!("health-listen = {written}"));
        let (status, printed) = fixture.run("paris", &["init"]);
        assert!(!status.success() && printed.contains(cause), "{printed}");
    }
}
