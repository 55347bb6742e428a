//! The deputy's connections to the active node, through a proxy.

use std::fs;

use sitegate_test_support::proxy::Proxy;
use sitegate_test_support::wait::wait_for;

use crate::fixture::Fixture;

/// A configuration that needs no Pacemaker. If this host has one, it does not know the ticket.
const FENCED: &str = r#"
state-dir = "fstate"
runtime-dir = "frun"
containment = "tree"
kill-within = "200ms"
[pacemaker]
nodes = ["one", "two"]
node = "one"
[resource.db]
last-level-may-fail = true
fence = [ { driver = "pacemaker", ticket = "only-in-a-test-of-sitegate", within = "500ms" } ]
"#;

#[test]
fn a_deputy_keeps_its_connections_over_a_reload_and_replaces_a_stalled_one() {
    let fixture = Fixture::new();
    let proxy = Proxy::default();
    let file = fixture.of("paris", "formation.toml");
    let formation = fs::read_to_string(&file).unwrap();
    let port = formation.split("127.0.0.1:").nth(1).unwrap().split('"').next().unwrap();
    let front = proxy.in_front_of(port.parse().unwrap());
    fs::write(&file, formation.replacen(&format!(":{port}\""), &format!(":{front}\""), 1)).unwrap();
    fs::write(fixture.of("paris", "fenced.toml"), FENCED).unwrap();
    let _fenced = fixture.start_fenced("paris");
    let _seat = fixture.start("paris");
    let deputy = fixture.start_deputy("paris");
    // The deputy writes this file after each answer.
    let in_step = fixture.of("paris", "run/in-step");
    let gets_answers = || {
        for _ in 0..3 {
            wait_for("an answer of the active node", || fs::remove_file(&in_step).ok());
        }
    };
    let complaints = || fixture.log("paris").matches("no answer within 4s").count();
    gets_answers();
    let before = complaints();

    proxy.with(|faults| faults.refuses = true);
    deputy.hang_up();
    fixture.wait_for_log("paris", &["reloaded; changes"]);
    gets_answers();

    proxy.with(|faults| (faults.refuses, faults.stalled) = (false, faults.accepted));
    gets_answers();
    assert_eq!(complaints(), before, "{}", fixture.log("paris"));
}
