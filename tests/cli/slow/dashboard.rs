//! The server of `sitegate dashboard`, with real members. `tests/dashboard` tests the page in a browser.

use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use sitegate_test_support::formation::{Formation, member};
use sitegate_test_support::http::{self, HttpReply};
use sitegate_test_support::process::Process;
use sitegate_test_support::wait::wait_for;

struct Dashboard {
    _process: Process,
    address: String,
    token: String,
}

impl Dashboard {
    fn start(formation: &Formation, host: &str, line: &str) -> Self {
        let mut command = formation.command(host, line);
        let mut process = Process(command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
        let url = BufReader::new(process.0.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let ["http:", "", address, token, ""] = url.split('/').collect::<Vec<_>>()[..] else {
            panic!("{url}")
        };
        assert!(address.starts_with("127.0.0.1:") && token.len() == 32, "{url}");
        Self { _process: process, address: address.into(), token: token.into() }
    }

    /// Sends a request. `head` is the request line and headers, with `TOKEN` for the token.
    fn send(&self, head: &str, body: &str) -> HttpReply {
        let head = head.replace("TOKEN", &self.token).replace('\n', "\r\n");
        let request = format!("{head}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        http::ask(TcpStream::connect(&self.address).unwrap(), &request).unwrap()
    }

    fn get(&self, route: &str) -> Value {
        self.send(&format!("GET /TOKEN/api/{route} HTTP/1.1\nhost: localhost"), "").json()["value"].take()
    }

    fn command(&self, command: &Value) -> HttpReply {
        let head = "POST /TOKEN/api/commands HTTP/1.1\nhost: localhost:8080\norigin: http://localhost:8080";
        self.send(head, &command.to_string())
    }

    /// Repeats a command until it succeeds, since members refuse commands for a moment after a start.
    fn carry_out(&self, command: &Value) {
        wait_for("the command", || self.command(command).body.contains(r#""event":"done""#).then_some(()));
    }

    fn wait_until(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        wait_for(what, || holds(&self.get("overview")).then_some(()));
    }
}

fn about_db(command: &str, request: u64) -> Value {
    json!({ "command": command, "ticket": "db", "reason": "a test", "request": request })
}

fn is_live_from_another(overview: &Value) -> bool {
    overview["is_fallback"] == true && overview["failure"].is_null()
}

#[test]
fn requests_need_the_token_and_the_right_host_and_origin_and_only_some_commands_pass() {
    let formation = Formation::start();
    let viewer = Dashboard::start(&formation, "paris", "dashboard");
    let operator = Dashboard::start(&formation, "paris", "dashboard --operate");
    let others_token = format!("GET /{}/ HTTP/1.1\nhost: localhost", viewer.token);
    let pause = about_db("pause", 1).to_string();
    for (head, status) in [
        ("GET /TOKEN/ HTTP/1.1\nhost: 127.0.0.1:1", 200),
        ("GET /TOKEN/main.js HTTP/1.1\nhost: [::1]:8080\norigin: http://[::1]:8080", 200),
        ("GET /TOKEN HTTP/1.1\nhost: localhost", 307),
        ("GET /TOKEN/Cargo.toml HTTP/1.1\nhost: localhost", 404),
        ("GET / HTTP/1.1\nhost: localhost", 401),
        ("GET //api/overview HTTP/1.1\nhost: localhost", 401),
        ("GET /TOKEN0/api/overview HTTP/1.1\nhost: localhost", 401),
        (&others_token, 401),
        ("GET /TOKEN/api/overview HTTP/1.1\nhost: other.example", 403),
        ("GET /TOKEN/api/overview HTTP/1.0", 403),
        ("GET /TOKEN/api/overview HTTP/1.1\nhost: localhost\norigin: http://other.example", 403),
        ("POST /TOKEN/api/commands HTTP/1.1\nhost: localhost:1\norigin: http://localhost:2", 403),
        ("POST /TOKEN/api/commands HTTP/1.1\nhost: localhost\norigin: null", 403),
        ("POST /TOKEN/api/commands HTTP/1.1\nhost: localhost", 403),
        ("POST /0/api/commands HTTP/1.1\nhost: localhost\norigin: http://localhost", 401),
    ] {
        let reply = operator.send(head, if head.starts_with("POST") { &pause } else { "" });
        assert_eq!(reply.status, status, "{head}: {}", reply.body);
        assert!(!reply.body.contains(&operator.token), "{head}");
    }
    let mut stream = TcpStream::connect(&viewer.address).unwrap();
    write!(stream, "HEAD /{}/ HTTP/1.0\r\nhost: localhost\r\n\r\n", viewer.token).unwrap();
    let head = io::read_to_string(stream).unwrap();
    for header in ["content-security-policy: default-src 'none'", "referrer-policy: no-referrer"] {
        assert!(head.contains(header), "{head}");
    }

    let refused = viewer.command(&about_db("pause", 1));
    assert!(refused.status == 403 && refused.body.contains("--operate"), "{refused:?}");
    for (command, status) in [
        (about_db("revoke", 1), 403),
        (about_db("attest-dead", 1), 403),
        (json!({ "command": "pause", "tickets": ["*"], "reason": "all", "request": 1 }), 403),
        (json!({ "command": "pause", "ticket": "db", "reason": " ", "request": 1 }), 400),
        (about_db("pause", 0), 400),
    ] {
        assert_eq!(operator.command(&command).status, status, "{command}");
    }
    assert_eq!(formation.status("paris")["tickets"][0]["intent_reason"], "", "no command has passed");
    operator.carry_out(&about_db("pause", 1));
    wait_for("the pause", || {
        (viewer.get("tickets?state=paused")["tickets"][0]["intent_reason"] == "a test").then_some(())
    });

    let port = viewer.address.rsplit(':').next().unwrap();
    formation.fails("paris", &format!("dashboard --port {port}"), 7, &["cannot listen on", "--port"]);
    formation.fails("", "dashboard --socket nowhere.sock", 3, &["nowhere.sock"]);
}

#[test]
fn another_member_answers_while_the_chosen_one_hangs_or_is_dead() {
    let mut formation = Formation::start();
    formation.ok("", "pki issue --operator alice");
    let address = member(&formation.status("lyon"), "lyon")["addresses"][0].as_str().unwrap().to_owned();
    let line = format!("dashboard --operate --member {address} --cert pki/operator-alice/alice.pem");
    let remote = Dashboard::start(&formation, "", &line);
    let local = Dashboard::start(&formation, "lyon", "dashboard --operate");

    let socket = std::os::unix::net::UnixStream::connect(formation.socket("lyon")).unwrap();
    let lyon: Pid = rustix::net::sockopt::socket_peercred(&socket).unwrap().pid;
    kill_process(lyon, Signal::STOP).unwrap();
    for dashboard in [&local, &remote] {
        dashboard.wait_until("another member", is_live_from_another);
        wait_for("its tickets", || (dashboard.get("tickets")["tickets"][0]["ticket"] == "db").then_some(()));
    }
    let refused = local.command(&about_db("pause", 1));
    assert!(refused.status == 403 && refused.body.contains("read-only"), "{refused:?}");
    remote.carry_out(&about_db("pause", 2));

    kill_process(lyon, Signal::CONT).unwrap();
    for dashboard in [&local, &remote] {
        dashboard.wait_until("the return", |overview| overview["is_fallback"] == false);
    }
    local.carry_out(&about_db("resume", 3));

    formation.kill("lyon");
    let late = Dashboard::start(&formation, "lyon", "dashboard");
    for dashboard in [&local, &remote, &late] {
        dashboard.wait_until("another member", is_live_from_another);
    }
    formation.kill("paris");
    local.wait_until("the last member", |overview| overview["status"]["member"] == "tiebreak");
    formation.kill("tiebreak");
    local.wait_until("the failure", |overview| overview["failure"].is_string());
    formation.boot("lyon");
    local.wait_until("the restart", |overview| {
        overview["failure"].is_null() && overview["is_fallback"] == false
    });
}
