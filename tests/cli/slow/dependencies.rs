//! Tickets that depend on each other, from the operator's side.

use std::fs;

use sitegate_test_support::formation::{Formation, Setup};
use sitegate_test_support::wait::wait_for;

use super::on_call::wait_for_output;

/// The leases outlast the test. `app` sorts before the ticket that it depends on.
const TICKETS: &str = "
[ticket-defaults]
expire = \"10m\"
acquire-after = \"30s\"
[ticket.db]
[ticket.app]
with = \"db\"
[ticket.web]
after = \"db\"
";

fn formation() -> Formation {
    formation_with(TICKETS, "")
}

/// Every hook appends a line to the file `hooks`, which all hosts share. It fails while its host has a file with the
/// names of the hook and the ticket, such as `start-app`.
fn formation_with(tickets: &str, hooks: &str) -> Formation {
    let resource = |ticket: &str| {
        let hook = |key: &str| {
            let script = format!(
                "echo {key} {ticket} {{name}} >>{{host}}/../hooks; ! test -e {{host}}/{key}-{ticket}"
            );
            format!("{key} = {{ command = [\"/bin/sh\", \"-c\", \"{script}\"], within = \"60s\" }}\n")
        };
        format!("[resource.{ticket}]\nfence = []\nunfenced = true\n{}{}", hook("start"), hook("stop"))
    };
    let resources = ["db", "app", "web"].map(resource).concat();
    Formation::start_with(Setup {
        tickets: tickets.into(),
        hooks: hooks.into(),
        resources,
        ..Setup::default()
    })
}

/// Waits for the next hooks, which must be exactly these.
#[track_caller]
fn expect_hooks(formation: &Formation, expected: &[&str]) {
    let path = formation.path("hooks");
    let ran = wait_for("the hooks", || {
        fs::read_to_string(&path).ok().filter(|ran| ran.matches('\n').count() >= expected.len())
    });
    assert_eq!(ran.lines().collect::<Vec<_>>(), expected);
    fs::remove_file(path).unwrap();
}

#[test]
fn tickets_start_and_stop_in_order_and_name_their_dependencies() {
    let formation = formation();
    expect_hooks(&formation, &["start db paris"]);
    for line in ["grant app --site lyon", "grant app --site lyon --dry-run"] {
        formation.fails("paris", line, 1, &["app is held only with db, and paris holds db", "--site paris"]);
    }
    formation.ok("paris", "grant app --site paris");
    expect_hooks(&formation, &["start app paris"]);

    wait_for_output(&formation, "lyon", "move db --to lyon --dry-run", 0, &["app would follow to lyon"]);
    formation.fails("paris", "move app --to lyon", 1, &["`sitegate move db --to lyon`"]);
    formation.ok("paris", "move app db --to lyon");
    expect_hooks(&formation, &["stop app paris", "stop db paris", "start db lyon", "start app lyon"]);
    wait_for_output(&formation, "tiebreak", "history app", 0, &["follows the ticket that it is held with"]);

    formation.ok("lyon", "revoke db");
    expect_hooks(&formation, &["stop app lyon", "stop db lyon"]);
    let dry_run = "grant web --site lyon --dry-run";
    wait_for_output(&formation, "lyon", dry_run, 1, &["a ticket that it depends on has not started"]);
    wait_for_output(
        &formation,
        "lyon",
        "grant web db --site lyon --dry-run",
        0,
        &["lyon would hold 2 tickets"],
    );
    let _grant = formation.spawn("lyon", "grant web --site lyon");
    for ticket in ["app", "web"] {
        let waits = format!("{ticket} waits for db, which is not granted.");
        wait_for_output(&formation, "tiebreak", &format!("explain {ticket}"), 0, &[&waits]);
    }
    wait_for_output(&formation, "paris", "explain web --json", 0, &["\"waits_for\": [\n    \"db\"\n"]);

    let text = formation.ok("paris", "config show");
    formation.write("new.toml", &text.replace("[ticket.db]\n", "[ticket.db]\nafter = \"web\"\n"));
    formation.fails("paris", "config apply new.toml", 5, &["cycle", "db after web, web after db"]);
    formation.write("new.toml", &text.replace("with = \"db\"", "after = \"web\""));
    formation.ok("paris", "config apply new.toml");
    for host in ["paris", "lyon"] {
        wait_for_output(&formation, host, "explain app", 0, &["app waits for web, which no site holds."]);
    }
    formation.ok("lyon", "grant db --site lyon");
    let hooks = wait_for("three starts", || {
        fs::read_to_string(formation.path("hooks")).ok().filter(|ran| ran.matches('\n').count() == 3)
    });
    let tickets: Vec<&str> = hooks.lines().filter_map(|line| line.split(' ').nth(1)).collect();
    assert_eq!(tickets, ["db", "web", "app"]);
}

#[test]
fn no_takeover_is_forecast_for_a_ticket_that_would_wait_for_one_that_stays_behind() {
    let formation = formation();
    formation.ok("paris", "grant web --site paris");
    wait_for_output(&formation, "lyon", "status web", 0, &["lyon takes over"]);
    formation.ok("paris", "pause db");
    wait_for_output(&formation, "lyon", "status web", 0, &["it waits for db, which is paused"]);
}

#[test]
fn move_fails_with_a_follower_and_status_names_the_cure() {
    let formation = formation();
    formation.ok("paris", "grant app --site paris --wait-started");
    formation.write("lyon/start-app", "");
    formation.fails("tiebreak", "move db --to lyon", 7, &["app failed to start at lyon"]);
    let cure = "`sitegate move db --to paris` would start it there";
    wait_for("the cure", || formation.run("tiebreak", "status").out.contains(cure).then_some(()));

    formation.ok("tiebreak", "move db --to paris");
    assert!(fs::read_to_string(formation.path("hooks")).unwrap().ends_with("start app paris\n"));
    let moves = |line: &str| formation.ok("lyon", line).matches(" moved ").count();
    wait_for("a line for each move", || (moves("history") == 2).then_some(()));
    assert!(formation.ok("lyon", "history").contains("; followed by app; down for "));
    assert_eq!(formation.ok("lyon", "history --events").matches("\"kind\":\"moved\"").count(), 4);
    let status = formation.run("lyon", "status").out;
    let tickets = status.lines().skip_while(|line| !line.starts_with("TICKET")).skip(1);
    assert!(tickets.filter_map(|line| line.split(' ').next()).eq(["db", "app", "web"]), "{status}");
}

#[test]
fn group_returns_by_itself_if_a_critical_follower_does_not_start() {
    let formation = formation_with(&TICKETS.replace("with = ", "critical = true\nwith = "), "");
    formation.ok("paris", "grant app --site paris --wait-started");
    formation.write("lyon/start-app", "");
    // The move fails either way: app has failed, or lyon has given db up again.
    assert_eq!(formation.run("tiebreak", "move db --to lyon").code, Some(7));
    wait_for_output(
        &formation,
        "tiebreak",
        "history db",
        0,
        &["lyon → paris", "a critical follower does not run"],
    );
    formation.ok("paris", "grant app --site paris --wait-started");
}
