//! When a site takes, keeps and gives up a ticket.

use std::fs;
use std::time::Duration;

use serde_json::json;
use sitegate_test_support::wait::wait_for;

use super::{started, wait_for_fence_daemon};
use crate::fixture::{Fixture, Process, SITES, full_pipe};

pub(super) fn wait_for_warning(fixture: &Fixture, site: &str, words: &str) {
    wait_for(&format!("a warning with {words:?}"), || {
        let warnings = fixture.get(site, "/v1/status").json()["warnings"].to_string();
        warnings.contains(words).then_some(())
    });
}

/// Asserts that a grant of db to `site` has no effect.
fn assert_not_acquired(fixture: &Fixture, site: &str) {
    let grant = json!({ "command": "grant", "ticket": "db", "site": site, "timeout_ms": 1000 });
    let given = fixture.give(site, &grant);
    assert_eq!(given["event"], "timeout", "{given}");
    assert_eq!(fixture.ticket(site)["holder"], json!(null));
}

#[test]
fn site_without_fence_daemon_acquires_nothing_and_keeps_armed_tickets() {
    let (fixture, _, mut sites) = started(&[]);
    let refused = fixture
        .give("paris", &json!({ "command": "grant", "ticket": "db", "site": "paris", "timeout_ms": 1500 }));
    assert_eq!(refused["event"], "timeout", "{refused}");
    let status = fixture.get("paris", "/v1/status").json();
    assert_eq!((&status["fence"], &status["tickets"][0]["holder"]), (&json!("down"), &json!(null)));
    let explained = fixture.get("paris", "/v1/explain/db").json()["reasons"].to_string();
    assert!(explained.contains("its fence daemon does not answer"), "{explained}");
    assert_eq!(fixture.get("paris", "/v1/fence/status").status, 503);

    // The request was recorded, and takes effect once it can.
    let fenced = fixture.start_fenced("paris");
    let token = fixture.wait_until_held("paris");
    let fence = fixture.get("paris", "/v1/fence/status").json();
    assert_eq!(
        (&fence["resources"][0]["state"], &fence["resources"][0]["token"]),
        (&json!("armed"), &json!(token))
    );

    // Either daemon may be restarted without ending the lease.
    fenced.kill();
    let _fenced = fixture.start_fenced("paris");
    wait_for("the fence daemon to answer again", || {
        (fixture.get("paris", "/v1/status").json()["fence"] == "up").then_some(())
    });
    assert!(sites.remove(0).stop().success());
    assert!(fixture.log("paris").contains("db stays held"), "{}", fixture.log("paris"));
    let _paris = fixture.start("paris");
    fixture.wait_until_voting("paris");
    assert_eq!(fixture.wait_until_held("paris"), token);
    let history = fixture.get("paris", "/v1/fence/history").json()["entries"].to_string();
    assert!(history.contains("\"armed\"") && !history.contains("\"receipt\""), "{history}");
    assert!(fixture.shown("paris", &["fence", "history", "db"]).contains(&format!("armed, token {token}")));
    assert_eq!(fixture.shown("paris", &["fence", "history", "web"]), "", "nothing of another ticket");
}

#[test]
fn a_ticket_that_the_fence_daemon_does_not_know_is_never_acquired() {
    let (fixture, mut fence_daemons, _sites) = started(&["lyon"]);
    fence_daemons.remove(0).kill();
    let right = fs::read_to_string(fixture.of("lyon", "fenced.toml")).unwrap();
    let other = right.replace("[resource.db]", "[resource.web]");
    fs::write(fixture.of("lyon", "fenced.toml"), other).unwrap();
    let fenced = fixture.start_fenced("lyon");
    wait_for_warning(&fixture, "lyon", "lyon cannot acquire db: its fenced.toml has no [resource.db]");
    assert_not_acquired(&fixture, "lyon");
    // A ticket whose plan exceeds `acquire-after` is not acquired either, whatever this daemon read at its
    // start.
    fs::write(
        fixture.of("lyon", "fenced.toml"),
        right.replace("\"/bin/true\"], within = \"", "\"/bin/true\"], within = \"1"),
    )
    .unwrap();
    fenced.hang_up();
    wait_for_warning(&fixture, "lyon", "will not acquire the ticket, and");
    fixture.wait_for_log("lyon", &["WARN", "the fence plan loaded in sitegate-fenced takes up to"]);
    assert_eq!(fixture.ticket("lyon")["holder"], json!(null));
    // Correcting the file needs no restart.
    fs::write(fixture.of("lyon", "fenced.toml"), right).unwrap();
    fenced.hang_up();
    fixture.wait_until_held("lyon");
}

#[test]
fn before_acquire_decides_and_bad_hooks_are_reported() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    let not_executable = fixture.of("paris", "not-executable");
    fs::write(&not_executable, "#!/bin/sh\n").unwrap();
    let hangs = fixture.script("paris", "hangs", "sleep 60 & sleep 60");
    let floods = fixture.script(
        "paris",
        "floods",
        "head -c 3000000 /dev/zero | tr '\\0' x; echo; echo the end; exit 1",
    );
    let asks_for_desired_state =
        json!({ "command": "grant", "ticket": "db", "site": "paris", "timeout_ms": 500 });
    for (hook, within, log) in [
        ("/nonexistent/hook", "1s", "/nonexistent/hook does not exist"),
        (not_executable.to_str().unwrap(), "1s", "cannot be executed"),
        (hangs.as_str(), "300ms", "took longer than its limit of 300 ms and was killed"),
        (floods.as_str(), "5s", "the end"),
    ] {
        fixture.write_member(
            "paris",
            &format!("before-acquire = {{ command = [\"{hook}\"], within = \"{within}\" }}"),
        );
        assert_eq!(fixture.reload("paris").json()["changed"], json!(["hooks"]));
        assert_eq!(fixture.give("paris", &asks_for_desired_state)["event"], "timeout");
        fixture.wait_for_log("paris", &["WARN", "the before-acquire check failed", log]);
        assert_eq!(fixture.ticket("paris")["holder"], json!(null), "{hook}");
    }
    let log = fixture.log("paris");
    assert!(log.len() < 1_000_000, "a hook has flooded the log: {} bytes", log.len());

    let directory = fixture.of("paris", "ready.d");
    fs::create_dir(&directory).unwrap();
    for (name, body) in
        [("10-first", "exit 0"), ("20-second", "echo the second; exit 1"), (".hidden", "exit 2")]
    {
        fixture.script("paris", &format!("ready.d/{name}"), body);
    }
    fixture.write_member("paris", &format!("before-acquire = {{ command = [\"{}\"] }}", directory.display()));
    fixture.reload("paris");
    fixture.wait_for_log(
        "paris",
        &["WARN", "the before-acquire check failed", "exited with code 1; output: the second"],
    );

    let environment = fixture.of("paris", "environment");
    let ready =
        fixture.script("paris", "ready", &format!("env | grep ^SITEGATE_ > {}", environment.display()));
    fixture.write_member(
        "paris",
        &format!("before-acquire = {{ command = [\"{ready}\", \"--quick\"], within = \"2s\" }}"),
    );
    fixture.reload("paris");
    fixture.wait_until_held("paris");
    let told = fs::read_to_string(environment).unwrap();
    for line in [
        "SITEGATE_TICKET=db\n",
        "SITEGATE_TOKEN=\n",
        "SITEGATE_SITE=paris\n",
        "SITEGATE_REASON=before-acquire\n",
        "SITEGATE_DEADLINE=",
    ] {
        assert!(told.contains(line), "{line:?} is not in\n{told}");
    }
}

#[test]
fn a_health_check_that_fails_in_a_row_moves_the_ticket() {
    let (fixture, _fence_daemons, _sites) = started(&["paris", "lyon"]);
    let ill = fixture.of("paris", "ill");
    let environment = fixture.of("paris", "environment");
    let check = format!("env | grep ^SITEGATE_ > {}; test ! -e {}", environment.display(), ill.display());
    let check = fixture.script("paris", "check", &check);
    fixture.write_member(
        "paris",
        &format!("check = {{ command = [\"{check}\"], every = \"1s\", within = \"1s\", failures = 2 }}"),
    );
    fixture.reload("paris");
    let done = fixture.grant("paris");
    assert_eq!((&done["event"], &done["holder"]), (&json!("done"), &json!("paris")), "{done}");
    let told = wait_for("the check to run", || {
        fs::read_to_string(&environment).ok().filter(|told| told.contains("DEADLINE"))
    });
    for line in [&format!("SITEGATE_TOKEN={}\n", done["token"]), "SITEGATE_REASON=check\n"] {
        assert!(told.contains(line), "{line:?} is not in\n{told}");
    }
    fixture.wait_until_running("paris");
    fs::write(&ill, "").unwrap();
    assert!(fixture.wait_until_held("lyon") > done["token"].as_u64().unwrap());
    fixture.wait_for_log("paris", &["the health check failed", "in_a_row=2"]);
    let kinds = fixture.get("paris", "/v1/history?ticket=db").json().to_string();
    for kind in ["unhealthy", "relinquishing", "receipt", "released"] {
        assert!(kinds.contains(&format!("\"kind\":\"{kind}\"")), "{kind} is not in the history");
    }
    // The site rests, so the ticket does not bounce back.
    let explained = fixture.get("paris", "/v1/explain/db").json()["reasons"].to_string();
    assert!(explained.contains("health check failed there recently"), "{explained}");
}

#[test]
fn a_shorter_time_to_fence_counts_from_the_reload_on() {
    let (fixture, _fence_daemons, _sites) = started(&["lyon"]);
    // The member cannot check a missing file, and relies on the fence daemon.
    fs::remove_file(fixture.of("lyon", "fenced.toml")).unwrap();
    let formation = fs::read_to_string(fixture.of("lyon", "formation.toml")).unwrap();
    let shorter = formation.replace("acquire-after = \"1500ms\"", "acquire-after = \"300ms\"");
    assert_ne!(formation, shorter);
    fs::write(fixture.of("lyon", "formation.toml"), shorter).unwrap();
    assert_eq!(fixture.reload("lyon").status, 200);
    wait_for_warning(&fixture, "lyon", "will not acquire the ticket");
    assert_not_acquired(&fixture, "lyon");
}

#[test]
fn a_ticket_that_no_file_has_any_more_is_fenced_and_forgotten() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    assert_eq!(fixture.grant("paris")["event"], "done");
    fixture.wait_until_held("paris");
    let forget = json!({ "command": "forget", "ticket": "db" });
    let refused = fixture.api("lyon").post("/v1/commands", &forget);
    assert!(
        refused.status == 422 && refused.body.contains("db is still in formation.toml"),
        "{}",
        refused.body
    );
    for site in SITES {
        for file in ["formation.toml", "member.toml"] {
            let text = fs::read_to_string(fixture.of(site, file)).unwrap();
            fs::write(fixture.of(site, file), text.replace("[ticket.db]", "[ticket.web]")).unwrap();
        }
        let fenced = fs::read_to_string(fixture.of(site, "fenced.toml")).unwrap();
        fs::write(fixture.of(site, "fenced.toml"), fenced + "[resource.web]\nfence = []\nunfenced = true\n")
            .unwrap();
        assert_eq!(fixture.reload(site).status, 200);
    }
    for site in SITES {
        wait_for(&format!("{site} to show no more than web"), || {
            let tickets = fixture.get(site, "/v1/status").json()["tickets"].clone();
            (tickets.as_array()?.len() == 1 && tickets[0]["ticket"] == "web").then_some(())
        });
    }
    let shown = fixture.shown("lyon", &["ticket", "forget", "db"]);
    assert!(shown.contains("db is forgotten"), "{shown}");
    let history = fixture.get("paris", "/v1/fence/history").json()["entries"].to_string();
    assert!(history.contains("\"receipt\""), "{history}");
}

#[test]
fn a_manual_ticket_is_where_people_want_it() {
    let fixture = Fixture::new();
    fixture.write_manual_tickets("[ticket.db]\nmanual = true\n");
    SITES.iter().for_each(|site| fixture.write_fenced_with_limits(site, "20s", "20s"));
    let _fenced = SITES.map(|site| fixture.start_fenced(site));
    let mut sites: Vec<Process> = SITES.iter().map(|site| fixture.start(site)).collect();
    SITES.iter().for_each(|site| fixture.wait_until_voting(site));
    wait_for("the fence daemons", || {
        let up = |site: &&str| fixture.get(site, "/v1/status").json()["fence"] == "up";
        SITES.iter().all(up).then_some(())
    });
    let give = |site: &str, command: &str, to: &str, force: bool| {
        let asked =
            json!({ "command": command, "ticket": "db", "site": to, "force": force, "timeout_ms": 60_000 });
        fixture.give(site, &asked)
    };
    // Any member relays the command.
    assert_eq!(give("nice", "grant", "paris", false)["event"], "done");
    let refused = give("paris", "grant", "lyon", false);
    assert_eq!((&refused["event"], &refused["code"]), (&json!("refused"), &json!("held-elsewhere")));
    assert_eq!(give("nice", "move", "lyon", false)["holder"], "lyon");
    wait_for("paris to learn of the move", || {
        (fixture.ticket("paris")["holders"] == json!(["lyon"])).then_some(())
    });
    // The holder is gone, and no site takes over. The remaining site has no majority either.
    sites.truncate(1);
    let refused = give("paris", "grant", "paris", false);
    assert_eq!(refused["event"], "refused", "{refused}");
    assert_eq!(give("paris", "grant", "paris", true)["holder"], "paris");
    wait_for_warning(&fixture, "paris", "is granted twice");
    // Lyon comes back with the older lease.
    let _lyon = fixture.start("lyon");
    fixture.wait_until_voting("lyon");
    wait_for("one of the two", || {
        let holders = fixture.ticket("lyon")["holders"].clone();
        (holders == json!(["paris"])).then_some(())
    });
    fixture.wait_for_log("lyon", &["paris and lyon both hold db"]);
}

/// Simulates a stopped journald: the daemons must never block on their log.
#[test]
fn blocked_log_costs_no_ticket() {
    let fixture = Fixture::new();
    let (_reader, writer) = full_pipe();
    let [_fenced, paris] = fixture.start_unread("paris", &writer);
    let _others: Vec<Process> = ["lyon", "nice"].map(|site| fixture.start(site)).into();
    for site in SITES {
        fixture.wait_until_voting(site);
    }
    assert_eq!(fixture.grant("paris")["event"], "done");
    let token = fixture.wait_until_held("paris");
    // Three lease periods, so the ticket is lost unless it is renewed.
    let until = std::time::Instant::now() + Duration::from_secs(6);
    wait_for("three leases", || (std::time::Instant::now() > until).then_some(()));
    assert_eq!(fixture.wait_until_held("paris"), token);
    assert!(paris.stop().success(), "what it could not say does not keep it from ending");
}

#[test]
fn a_site_that_cannot_arm_leaves_the_ticket_to_another() {
    let (fixture, _fence_daemons, _sites) = started(&["paris", "lyon"]);
    assert_eq!(fixture.grant("paris")["event"], "done");
    fixture.wait_until_held("paris");
    // Each publication creates these files and renames them, so they may be there for a moment.
    for file in ["frun/leases.new", "frun/leases.d/00.new"] {
        wait_for(file, || fs::create_dir(fixture.of("paris", file)).ok());
    }
    fixture.wait_until_held("lyon");
    let ticket = fixture.ticket("lyon");
    assert!(ticket["paused"] == false && ticket["takeovers"] == 1, "{ticket}");
}

#[test]
fn start_hook_gets_the_previous_holder_and_the_proof() {
    let (fixture, _, mut sites) = started(&[]);
    let seen = fixture.of("paris", "seen");
    let _fence_daemons = ["paris", "lyon"].map(|site| {
        let line = format!("echo $SITEGATE_SITE:$SITEGATE_PREVIOUS:$SITEGATE_PROOF >>{}", seen.display());
        let file = fixture.of(site, "fenced.toml");
        let start = fixture.script(site, "start", &line);
        fs::write(&file, fs::read_to_string(&file).unwrap().replacen("/bin/true", &start, 1)).unwrap();
        fixture.start_fenced(site)
    });
    let starts = |count: usize| {
        wait_for("a start", || fs::read_to_string(&seen).ok().filter(|text| text.lines().count() >= count))
    };
    ["paris", "lyon"].into_iter().for_each(|site| wait_for_fence_daemon(&fixture, site));
    fixture.grant("lyon");
    starts(1);
    let moved = fixture.give("paris", &json!({ "command": "move", "ticket": "db", "site": "paris" }));
    assert_eq!(moved["event"], "done", "{moved}");
    starts(2);
    sites.remove(0).kill();
    assert_eq!(starts(3), "lyon::first\nparis:lyon:receipt\nlyon:paris:expired\n");
}
