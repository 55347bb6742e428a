//! The tests with a whole formation.

use std::io::{BufRead, BufReader, Write};

use serde_json::{Value, json};

use super::receiver::{HANG, PATH, Receiver};
use super::set_notify;
use crate::support::formation::{Daemon, Formation};
use crate::support::wait_for;

fn give(daemon: &Daemon, command: &str, site: &str) {
    daemon.change("/v1/commands", &json!({ "command": command, "ticket": "db", "site": site }));
}

/// The lines of `GET /v1/events`.
fn stream(daemon: &Daemon, query: &str) -> impl Iterator<Item = Value> + use<> {
    let mut socket = daemon.files.api().connect().unwrap();
    write!(socket, "GET /v1/events{query} HTTP/1.0\r\n\r\n").unwrap();
    BufReader::new(socket).lines().filter_map(|line| serde_json::from_str(&line.unwrap()).ok())
}

fn is_transfer(line: &Value) -> bool {
    line["event"]["transfer"].is_object()
}

#[test]
fn all_members_send_the_same_ids_and_retry_until_the_webhook_takes_them() {
    let formation = Formation::new().with_long_leases();
    let receiver = Receiver::start(&[503, 500, 200]);
    for member in &formation.members {
        std::fs::write(member.directory.join("token"), "s3cret-token\n").unwrap();
        std::fs::write(member.directory.join("headers"), "# a comment\nX-Team: s3cret-header\n").unwrap();
        set_notify(
            member,
            &(receiver.configure(&member.directory) + "token-file = \"token\"\nheaders-file = \"headers\"\n"),
        );
    }
    let (formation, daemons) = formation.launch();
    for (command, site, kind, text) in [
        ("grant", "paris", "granted", "db granted to paris by "),
        ("move", "lyon", "moved", "db moved paris → lyon: requested by "),
        ("revoke", "lyon", "released", "db revoked at lyon by "),
    ] {
        give(&daemons[0], command, site);
        let received = formation.members.iter().map(|member| receiver.wait_for(member.name, kind));
        let story = daemons[2].get("/v1/story?transfers=true&limit=1").json();
        for received in received {
            assert!(received.event["text"].as_str().unwrap().starts_with(text), "{received:?}");
            assert_eq!(received.event["id"], story["events"][0]["id"]);
            for part in
                [&format!("POST {PATH} "), "authorization: Bearer s3cret-token\r", "x-team: s3cret-header\r"]
            {
                assert!(received.head.contains(part), "{received:?}");
            }
        }
    }
    let logs: String = formation.members.iter().map(crate::support::formation::MemberFiles::log).collect();
    assert!(logs.contains("503 Service Unavailable") && !logs.contains("s3cret"), "{logs}");
}

#[test]
fn a_hanging_or_untrusted_webhook_does_not_hold_up_the_command() {
    let formation = Formation::new().with_long_leases();
    let receiver = Receiver::start(&[HANG]);
    let member = formation.members[2].clone();
    let out = formation.directory.path().join("out");
    let script = format!("{{ echo \\\"$SITEGATE_EVENT $SITEGATE_TO\\\"; cat; }} >> {}", out.display());
    let command = format!("command = [\"/bin/sh\", \"-c\", \"{script}\"]\n");
    set_notify(&member, &format!("{command}{}within = \"30s\"", receiver.configure(&member.directory)));
    let (_formation, daemons) = formation.launch();
    let written =
        |text: &str| wait_for(text, || std::fs::read_to_string(&out).ok().filter(|out| out.contains(text)));
    give(&daemons[0], "grant", "paris");
    wait_for("a request that hangs", || receiver.received().pop());
    written("granted paris\n{\"id\":\"held:db:");
    give(&daemons[0], "move", "lyon");
    written("moved lyon\n");

    let test = |lines: &str| {
        set_notify(&member, lines);
        let reloaded = member.api().post("/v1/reload", &json!({}));
        assert!(reloaded.body.contains("notify.") && !reloaded.body.contains("s3cret"), "{reloaded:?}");
        member.api().post("/v1/notify/test", &json!({})).json()["receivers"].to_string()
    };
    let results = test(&format!(
        "command = [\"/bin/sleep\", \"600\"]\n{}within = \"300ms\"",
        receiver.configure(&member.directory)
    ));
    assert!(results.contains("killed") && results.contains("timed out after 300ms"), "{results}");
    let other = Receiver::start(&[200]);
    let lines = other.configure(&member.directory);
    receiver.configure(&member.directory);
    let results = test(&format!("{command}{lines}"));
    assert!(
        results.contains("\"error\":null") && results.contains("not signed by a trusted CA"),
        "{results}"
    );
    assert!(other.received().is_empty());
}

#[test]
fn a_stream_and_a_queue_resume_after_a_restart_without_old_grants() {
    let formation = Formation::new().with_long_leases();
    let receiver = Receiver::start(&[503]);
    let member = formation.members[2].clone();
    set_notify(&member, &receiver.configure(&member.directory));
    let (_formation, mut daemons) = formation.launch();
    let mut live = stream(&daemons[2], "");
    let start = live.next().unwrap();
    assert_eq!((&start["missed"], &start["event"]), (&json!(false), &Value::Null));
    give(&daemons[0], "grant", "paris");
    let granted = live.find(is_transfer).unwrap();
    let saved = || std::fs::read_to_string(member.state_dir().join("events/log-1.json")).ok();
    wait_for("the saved event", || saved().filter(|saved| saved.contains("held:db:")));
    wait_for("an attempt", || receiver.received().pop());
    daemons.pop().unwrap().kill();

    receiver.answer(&[200]);
    let tiebreak = member.start();
    tiebreak.wait_until_voting();
    receiver.wait_for("tiebreak", "granted");
    give(&daemons[0], "move", "lyon");
    let from = |line: &Value| stream(&tiebreak, &format!("?cursor={}", line["cursor"].as_str().unwrap()));
    let mut resumed = from(&granted);
    assert_eq!(resumed.next().unwrap()["missed"], false);
    assert_eq!(resumed.find(is_transfer).unwrap()["event"]["kind"], "moved");
    assert_eq!(from(&start).find(is_transfer), Some(granted));
    let foreign = stream(&daemons[0], "").next().unwrap();
    assert_eq!(from(&foreign).next().unwrap()["missed"], true);
    assert_eq!(tiebreak.get("/v1/events?cursor=soon").status, 400);
}
