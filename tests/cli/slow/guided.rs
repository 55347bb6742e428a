//! A formation that `create` and `join` set up, with real daemons. The tests start the daemons in place of systemd.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;
use sitegate_test_support::formation::{Formation, free_address, member};
use sitegate_test_support::wait::wait_for;

/// Notes its starts and its clean stops.
const WORKER: &str = r#"#!/bin/sh
note() { echo "$1 $SITEGATE_SITE" >>"${0%/*}/notes"; }
trap 'note stop; exit' TERM
note start
# The worker does not outlive the test's directory.
while [ -e "$0" ]; do sleep 0.1; done
"#;

/// Changes a file of the directory that `create` wrote.
fn edit(formation: &Formation, name: &str, changes: &[(&str, &str)]) {
    let text = changes.iter().fold(fs::read_to_string(formation.path(name)).unwrap(), |text, (old, new)| {
        assert!(text.contains(old), "{name} lacks {old}");
        text.replace(old, new)
    });
    formation.write(name, &text);
}

/// Keeps `host` within the test's directory, and its plan from resetting this machine.
fn confine(formation: &Formation, host: &str, is_site: bool) {
    let fence = if is_site { "fence-socket = \"fence-run/fenced.sock\"\n" } else { "" };
    let paths = format!("\nstate-dir = \"state\"\nruntime-dir = \"run\"\n{fence}name =");
    edit(formation, &format!("hosts/{host}/member.toml"), &[("\nname =", &paths)]);
    if is_site {
        let head = "state-dir = \"fence-state\"\nruntime-dir = \"fence-run\"\ncontainment = \"tree\"\n\
                    [resource.db]\nlast-level-may-fail = true";
        let lock = formation.path(&format!("{host}.lock"));
        let changes = [
            ("[resource.db]", head),
            ("{ driver = \"reboot\" },", ""),
            ("/run/sitegate-db.lock", lock.to_str().unwrap()),
        ];
        edit(formation, &format!("hosts/{host}/fenced.toml"), &changes);
    }
}

/// Listens on loopback only.
fn join(formation: &mut Formation, host: &str, address: &str) {
    formation.ok(host, &format!("join {host}.bundle --no-start"));
    edit(
        formation,
        &format!("{host}/member.toml"),
        &[("\nname =", &format!("\nlisten = \"{address}\"\nname ="))],
    );
    formation.boot(host);
}

#[test]
fn a_created_formation_runs_its_command_renews_a_certificate_and_grows() {
    let mut formation = Formation::empty();
    let worker = formation.path("worker");
    formation.write("worker", WORKER);
    fs::set_permissions(&worker, fs::Permissions::from_mode(0o755)).unwrap();
    let [paris, lyon, tiebreak, oslo] = [(); 4].map(|()| free_address());
    let members = format!("--site paris={paris} --site lyon={lyon} --arbitrator tiebreak={tiebreak}");
    formation.ok("", &format!("create acme {members} --ticket db --command {}", worker.display()));
    for host in ["paris", "lyon", "tiebreak"] {
        confine(&formation, host, host != "tiebreak");
    }
    formation.ok("", "bundle");

    join(&mut formation, "paris", &paris);
    wait_for("the reason for the wait", || {
        let ended = formation.run("paris", "join paris.bundle --timeout 0s");
        assert_eq!(ended.code, Some(4), "{ended:?}");
        ended.err.contains("run `sitegate join lyon.bundle` there").then_some(())
    });
    join(&mut formation, "lyon", &lyon);
    join(&mut formation, "tiebreak", &tiebreak);
    for host in ["paris", "lyon", "tiebreak"] {
        let joined = formation.ok(host, &format!("join {host}.bundle"));
        assert_eq!(joined, format!("{host} has joined acme, and votes; nothing was changed\n"));
    }

    let notes = |formation: &Formation| fs::read_to_string(formation.path("notes")).unwrap_or_default();
    formation.ok("paris", "grant db --site paris --wait-started");
    wait_for("the worker at paris", || (notes(&formation) == "start paris\n").then_some(()));
    formation.ok("paris", "move db --to lyon --wait-started");
    wait_for("the worker at lyon", || notes(&formation).ends_with("lyon\n").then_some(()));
    assert_eq!(notes(&formation), "start paris\nstop paris\nstart lyon\n");
    let held = formation.db("lyon");

    fs::copy(formation.path("lyon.bundle"), formation.path("old.bundle")).unwrap();
    formation.ok("", "pki renew pki/lyon --days 900");
    formation.ok("lyon", "join lyon.bundle");
    let days_left = |status: &Value| member(status, "lyon")["certificate_days_left"].as_i64();
    formation.wait_until("paris", "the new certificate", |status| days_left(status) == Some(899));
    assert!(formation.run("lyon", "join old.bundle").err.contains("lyon.pem: it is newer than the bundle's"));

    let added =
        formation.run("paris", &format!("member add oslo --role arbitrator --address {oslo} --no-wait"));
    assert!(
        added.err.contains("oslo.bundle holds a private key") && !added.err.contains("pki issue"),
        "{added:?}"
    );
    join(&mut formation, "oslo", &oslo);
    formation.ok("oslo", "join oslo.bundle");
    assert_eq!(member(&formation.status("oslo"), "oslo")["membership"], "voter");
    assert_eq!(formation.db("lyon"), held);

    fs::remove_file(worker).unwrap();
    formation
        .wait_until("lyon", "the failed health check", |status| status["tickets"][0]["service"] == "down");
}
