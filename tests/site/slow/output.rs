//! The output of the command line and the daemons for a command.

use std::io::pipe;

use super::started;
use crate::fixture::sitegate;

#[test]
fn a_command_runs_to_its_end_without_a_reader() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    let unread = |words: &[&str]| {
        let (reader, writer) = pipe().unwrap();
        drop(reader);
        let socket = fixture.of("paris", "run/sitegate.sock");
        sitegate().args(words).arg("--socket").arg(socket).stdout(writer).status().unwrap().code()
    };
    assert_eq!(unread(&["move", "db", "--to", "paris", "--json"]), Some(1));
    assert_eq!(unread(&["grant", "db", "--site", "paris", "--json"]), Some(0));
    assert_eq!(fixture.ticket("paris")["local"]["state"], "held");
    assert_eq!(unread(&["status", "--watch"]), Some(0));
    let recorded = fixture.shown("paris", &["revoke", "db", "--no-wait"]);
    assert!(recorded.starts_with("recorded: revoke db;"), "{recorded}");
}

#[test]
fn a_reason_stays_on_its_line() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    let reason = "ok\nforged\x1b[2J";
    let escaped = r"ok\nforged\u{1b}[2J";
    fixture.shown("paris", &["grant", "db", "--site", "paris", "--reason", reason]);
    assert_eq!(fixture.ticket("paris")["intent_reason"], reason);
    fixture.wait_for_log("paris", &[escaped]);
    for shown in [
        fixture.log("paris"),
        fixture.shown("paris", &["history"]),
        fixture.shown("paris", &["explain", "db"]),
    ] {
        assert!(shown.contains(escaped) && !shown.contains('\x1b') && !shown.contains("\nforged"), "{shown}");
    }
}
