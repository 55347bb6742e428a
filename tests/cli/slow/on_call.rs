//! The on-call commands: `health`, `status`, `explain`, dry runs, and waiting for a start.

use std::fs;

use serde_json::Value;
use sitegate_test_support::formation::{Formation, Setup};
use sitegate_test_support::wait::wait_for;

const HOSTS: [&str; 3] = ["paris", "lyon", "tiebreak"];

/// Leases that outlast every test, so that an outage lasts until the test ends it.
const TICKETS: &str = "
[ticket-defaults]
expire = \"10m\"
acquire-after = \"30s\"
order = [\"paris\", \"lyon\"]
[ticket.db]
[ticket.web]
";

/// The start of db fails at a host that has the file `broken`.
const RESOURCES: &str = "
[resource.db]
fence = []
unfenced = true
start = { command = [\"/bin/sh\", \"-c\", \"test ! -e {host}/broken || exit 9\"], within = \"20s\" }
[resource.web]
fence = []
unfenced = true
";

fn formation(hooks: &str) -> Formation {
    Formation::start_with(Setup {
        tickets: TICKETS.into(),
        hooks: hooks.into(),
        resources: RESOURCES.into(),
        ..Setup::default()
    })
}

/// Repeats `line` until it exits with `code` and prints all of `parts`.
pub(super) fn wait_for_output(
    formation: &Formation,
    host: &str,
    line: &str,
    code: i32,
    parts: &[&str],
) -> String {
    wait_for(&format!("`{line}` at {host} to print {parts:?}"), || {
        let ended = formation.run(host, line);
        let text = ended.out + &ended.err;
        (ended.code == Some(code) && parts.iter().all(|part| text.contains(part))).then_some(text)
    })
}

#[test]
fn every_member_reports_a_dead_holder_and_then_the_failover() {
    let mut formation = formation("");
    for host in HOSTS {
        let line = wait_for_output(
            &formation,
            host,
            "health",
            0,
            &["SITEGATE OK: 1 of 2 tickets running", " | critical=0;"],
        );
        assert_eq!(line.lines().count(), 1, "{line}");
        wait_for_output(
            &formation,
            host,
            "status",
            0,
            &["OK: ", "running; if paris fails now, lyon takes over within"],
        );
        wait_for_output(
            &formation,
            host,
            "explain db",
            0,
            &["Healthy: ", "If paris fails now, lyon takes over within"],
        );
    }

    formation.kill("paris");
    for host in ["lyon", "tiebreak"] {
        wait_for_output(
            &formation,
            host,
            "health",
            2,
            &["SITEGATE CRITICAL: ", "next: lyon takes db over within", "0 of 2 tickets running"],
        );
        wait_for_output(
            &formation,
            host,
            "health --json",
            2,
            &["\"state\":\"critical\"", "\"holder-unreachable\""],
        );
        let outage = [
            "CRITICAL: ",
            "runbooks.md#holder-unreachable",
            "paris unreachable for ",
            "; failover to lyon in ",
        ];
        assert!(wait_for_output(&formation, host, "status", 0, &outage).starts_with("CRITICAL: "));
        wait_for_output(&formation, host, "explain db", 0, &outage);
    }
    wait_for_output(&formation, "paris", "health", 3, &["SITEGATE UNKNOWN: cannot connect to "]);
    wait_for_output(
        &formation,
        "tiebreak",
        "move db --to lyon --dry-run",
        0,
        &["once the lease has expired"],
    );
    formation.fails("tiebreak", "move db --to paris --dry-run", 1, &["paris does not answer"]);

    formation.ok("lyon", "attest-dead paris --reason off --yes-i-have-seen-it-dead");
    wait_for_output(&formation, "tiebreak", "health", 1, &["SITEGATE WARNING: "]);
    wait_for_output(
        &formation,
        "tiebreak",
        "explain db",
        0,
        &["lyon holds db", "db failed over paris → lyon"],
    );
    formation.boot("paris");
    for host in HOSTS {
        wait_for_output(&formation, host, "health", 0, &["SITEGATE OK: "]);
    }
}

#[test]
fn a_dry_run_predicts_the_command_and_changes_nothing() {
    let check = "[ticket.db]\nbefore-acquire = { command = [\"/bin/sh\", \"-c\", \"test ! -e {host}/unready || exit 8\"] }\n";
    let formation = formation(check);
    let state = || {
        let status: Value =
            serde_json::from_str(&formation.ok("paris", "status db --consistent --json")).unwrap();
        ["holder", "token", "intent_version", "preferred"].map(|field| status["tickets"][0][field].clone())
    };
    let before = state();
    for host in HOSTS {
        let steps = [
            "paris would stop and fence db, then lyon",
            "Expected downtime: ",
            "to fence (at most ",
            "lyon would hold db",
        ];
        let text = wait_for_output(&formation, host, "move db --to lyon --dry-run", 0, &steps);
        assert!(!text.contains("before-acquire"), "the check has run: {text}");
    }
    wait_for_output(
        &formation,
        "lyon",
        "grant * --site paris --dry-run",
        0,
        &["already holds db", "start web", "hold 2 tickets"],
    );
    wait_for_output(
        &formation,
        "lyon",
        "move * --to lyon --dry-run",
        1,
        &["web is revoked", "1 of 2 tickets would be refused"],
    );
    assert_eq!(state(), before);
    assert_eq!(formation.status("paris")["tickets"][1]["wanted"], "unset");

    let both_refuse = |line: &str, why: &str| {
        wait_for_output(&formation, "tiebreak", &format!("{line} --dry-run"), 1, &["dry run: ", why]);
        formation.fails("tiebreak", line, 1, &[why]);
    };
    both_refuse("grant db --site lyon", "paris holds db");
    both_refuse("grant db --site lyon --force", "db is not a manual ticket");
    both_refuse("move db --to tiebreak", "tiebreak is not a site");
    both_refuse("move mail --to lyon", "has no ticket mail");
    both_refuse("move web --to lyon", "web is revoked");
    formation.write("lyon/unready", "");
    both_refuse("move db --to lyon", "lyon cannot take db: its before-acquire check fails");
    formation.ok("tiebreak", "standby lyon");
    both_refuse("grant web --site lyon", "lyon is on standby");
    formation.ok("tiebreak", "pause web");
    both_refuse("grant web --site paris", "web is paused");
    assert_eq!(state(), before);

    // Once a dry run passes, the check's last failure refuses no move.
    formation.ok("tiebreak", "online lyon");
    both_refuse("move db --to lyon", "its before-acquire check fails");
    fs::remove_file(formation.path("lyon/unready")).unwrap();
    wait_for_output(&formation, "tiebreak", "move db --to lyon --dry-run", 0, &[]);
    formation.ok("tiebreak", "move db --to lyon");
}

#[test]
fn a_site_that_still_fences_after_a_restart_fails_the_dry_run_of_a_move() {
    let level =
        r#"{ driver = "command", command = ["/bin/sh", "-c", "test ! -e {host}/stuck"], within = "5s" }"#;
    let resources = RESOURCES.replacen(
        "fence = []\nunfenced = true",
        &format!("fence = [{level}]\nlast-level-may-fail = true"),
        1,
    );
    let mut formation =
        Formation::start_with(Setup { tickets: TICKETS.into(), resources, ..Setup::default() });
    formation.write("paris/stuck", "");
    formation.kill("paris");
    wait_for_output(&formation, "lyon", "attest-dead paris --reason off --yes-i-have-seen-it-dead", 0, &[]);
    wait_for_output(&formation, "lyon", "explain db", 0, &["lyon holds db"]);
    formation.boot("paris");
    for line in ["move db --to paris --dry-run", "move db --to paris"] {
        wait_for_output(&formation, "tiebreak", line, 1, &["paris is still fencing db"]);
    }
    fs::remove_file(formation.path("paris/stuck")).unwrap();
    wait_for_output(&formation, "tiebreak", "move db --to paris --dry-run", 0, &[]);
    formation.ok("tiebreak", "move db --to paris");
}

#[test]
fn a_failed_start_is_reported_by_any_member() {
    let formation = formation("");
    formation.ok("tiebreak", "move db --to lyon --wait-started");
    assert_eq!(formation.status("lyon")["tickets"][0]["local"]["starting"], false);

    // lyon cannot take db back, so paris keeps the ticket and retries.
    formation.ok("tiebreak", "standby lyon --keep");
    formation.write("paris/broken", "");
    let failure = ["db failed to start at paris", "code 9"];
    formation.fails("tiebreak", "move db --to paris --wait-started", 7, &failure);
    for host in HOSTS {
        wait_for_output(
            &formation,
            host,
            "grant db --site paris",
            0,
            &["warning: db failed to start at paris"],
        );
        let note = ["Note: db failed to start at paris"];
        wait_for_output(&formation, host, "grant db --site paris --dry-run", 0, &note);
    }
    fs::remove_file(formation.path("paris/broken")).unwrap();
    formation.ok("lyon", "grant db --site paris --wait-commit");

    // paris takes db back when the start fails at lyon.
    formation.ok("tiebreak", "online lyon");
    formation.write("lyon/broken", "");
    wait_for_output(&formation, "paris", "move db --to lyon --dry-run", 0, &[]);
    formation.fails("paris", "move db --to lyon --wait-started", 7, &["db failed to start at lyon"]);
}

#[test]
fn a_manual_move_to_a_site_whose_check_fails_stops_nothing() {
    let check =
        "[ticket.web]\nbefore-acquire = { command = [\"/bin/sh\", \"-c\", \"test ! -e {host}/unready\"] }\n";
    let tickets = "[ticket.db]\nexpire = \"10m\"\nacquire-after = \"30s\"\n[ticket.web]\nmanual = true\n";
    let formation = Formation::start_with(Setup {
        tickets: tickets.into(),
        hooks: check.into(),
        resources: RESOURCES.into(),
        ..Setup::default()
    });
    formation.write("lyon/unready", "");
    wait_for_output(&formation, "paris", "grant web --site paris", 0, &[]);
    wait_for_output(&formation, "paris", "move db --to lyon --dry-run", 0, &[]);
    formation.fails("paris", "move web --to lyon", 1, &["its before-acquire check fails"]);
    assert_eq!(formation.status("paris")["tickets"][1]["holder"], "paris");
}
