//! A formation that `create` and `join` set up, with real daemons. The tests start the daemons in place of
//! systemd.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};
use sitegate_test_support::formation::{Formation, free_address, member};
use sitegate_test_support::wait::wait_for;

/// A service that logs its starts and its clean stops.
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
        let changes = [("[resource.db]", head), ("{ driver = \"reboot\", within = \"1s\" },", "")];
        edit(formation, &format!("hosts/{host}/fenced.toml"), &changes);
    }
}

/// Joins `host`, listening on loopback only.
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

/// `sitegate` on a machine without a member, in the test's directory or elsewhere.
fn at_desk(formation: &Formation, is_elsewhere: bool, line: &str) -> (Option<i32>, String) {
    let mut command = formation.command("", line);
    command.env_remove("SITEGATE_CONFIG");
    let output = if is_elsewhere { command.current_dir("/") } else { &mut command }.output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    println!("desk$ sitegate {line}\n{printed}");
    (output.status.code(), printed)
}

#[test]
fn a_workstation_asks_any_member_and_its_files_follow() {
    if std::path::Path::new("/etc/sitegate/member.toml").exists() {
        return println!("skipped, because this machine is a member");
    }
    let mut formation = Formation::empty();
    let addresses = [(); 3].map(|()| free_address());
    let [paris, lyon, tiebreak] = &addresses;
    let members = format!("--site paris={paris} --site lyon={lyon} --arbitrator tiebreak={tiebreak}");
    assert_eq!(
        at_desk(&formation, false, &format!("create acme {members} --ticket db --command /bin/true")).0,
        Some(0)
    );
    let hosts = ["paris", "lyon", "tiebreak"];
    hosts.iter().for_each(|host| confine(&formation, host, *host != "tiebreak"));
    formation.ok("", "bundle");
    hosts.iter().zip(&addresses).for_each(|(host, address)| join(&mut formation, host, address));
    hosts.iter().for_each(|host| formation.wait_until_voting(host));

    let file = |formation: &Formation| fs::read_to_string(formation.path("formation.toml")).unwrap();
    formation.write("new.toml", &(file(&formation) + "# from a host\n"));
    formation.ok("lyon", "config apply new.toml");
    formation.kill("paris");
    let (code, printed) = at_desk(&formation, true, "status");
    assert!(
        code == Some(0) && printed.contains("as seen by ") && file(&formation).ends_with("# from a host\n"),
        "{printed}"
    );
    formation.write("formation.toml", &(file(&formation) + "# not applied yet\n"));
    assert_eq!(at_desk(&formation, true, "config rollback").0, Some(0));
    assert!(file(&formation).ends_with("# not applied yet\n"));
    assert_eq!(at_desk(&formation, true, "attr set db ready yes").0, Some(2));

    formation.kill("lyon");
    formation.kill("tiebreak");
    let (code, printed) = at_desk(&formation, true, "status");
    assert!(code == Some(3) && printed.contains("no member answers"), "{printed}");
}

#[test]
fn a_new_member_gets_no_bundle_from_another_formation_of_the_same_name() {
    let (formation, other) = (Formation::start(), Formation::empty());
    let members = "--site paris=127.0.0.1:1 --site lyon=127.0.0.1:2 --arbitrator tiebreak=127.0.0.1:3";
    other.ok("", &format!("create acme {members} --ticket db --command /bin/true"));
    let file = || fs::read_to_string(other.path("formation.toml")).unwrap();
    let before = file();
    let add = format!("member add rome --role arbitrator --address {} --no-wait", free_address());
    let output = formation.command("paris", &add).current_dir(other.path("")).output().unwrap();
    assert_eq!(file(), before);
    let printed = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && printed.contains("belongs to another formation"), "{printed}");
    assert!(!other.path("rome.bundle").exists());
}

/// Gives the site a plan and a check for guided/jobs, as `--ssh` does. The plan that `ticket add` writes would
/// reset this machine, so only the lab lets daemons load it.
fn set_up_harmlessly(formation: &Formation, site: &str) {
    let resource = "start = { command = [\"/bin/true\", \"/bin/worker\"], within = \"5s\" }\nfence = []\nunfenced = true\n";
    let checks = "check = { command = [\"/bin/true\"] }\n";
    let edit = json!({ "ticket": "guided/jobs", "tables": { "subject": "/bin/worker", "resource": resource, "checks": checks } });
    formation.write("edit.json", &edit.to_string());
    let input = fs::File::open(formation.path("edit.json")).unwrap();
    assert!(formation.command(site, "ticket edit-site").stdin(input).status().unwrap().success());
}

#[test]
fn a_ticket_is_added_site_by_site_and_removed_again() {
    let mut formation = Formation::start();
    let held = formation.db("paris");
    let before = fs::read_to_string(formation.path("lyon/fenced.toml")).unwrap();
    let add = "ticket add guided/jobs --command /bin/worker";
    assert!(formation.ok("lyon", &format!("{add} --dry-run")).contains("would be added"));
    assert_eq!(fs::read_to_string(formation.path("lyon/fenced.toml")).unwrap(), before);
    set_up_harmlessly(&formation, "lyon");
    formation.restart_member("lyon", |_| ());
    formation.wait_until_ready();
    let first = formation.ok("lyon", add);
    assert!(
        first.contains("outages of up to 10 s change nothing")
            && first.contains("once it is set up at paris too"),
        "{first}"
    );
    set_up_harmlessly(&formation, "paris");
    assert!(formation.ok("paris", add).contains("guided/jobs is added; start it"));
    assert!(!formation.ok("tiebreak", "config show").contains("/bin/worker"));
    assert!(formation.ok("lyon", add).contains("nothing was changed"));
    formation.fails(
        "lyon",
        "ticket add guided/jobs --command /bin/other",
        1,
        &["already gates something else"],
    );

    formation.fails("lyon", "ticket remove db", 1, &["sitegate revoke db"]);
    assert!(formation.ok("lyon", "ticket remove guided/jobs").contains("still set up at paris"));
    assert_eq!(formation.ok("paris", "ticket remove guided/jobs"), "guided/jobs is removed\n");
    assert!(formation.ok("paris", "ticket remove guided/jobs").contains("nothing was changed"));
    assert_eq!(fs::read_to_string(formation.path("lyon/fenced.toml")).unwrap().trim(), before.trim());
    assert_eq!(formation.db("paris"), held);

    formation.ok("paris", "revoke db");
    formation.ok("lyon", "ticket remove db");
    assert_eq!(formation.ok("paris", "ticket remove db"), "db is removed\n", "the last ticket can go too");
}

#[test]
fn a_follower_gets_timers_that_fit_its_plan_and_its_leaders() {
    let formation = Formation::start();
    let add = "ticket add app --command /bin/worker --with db --fence-within 40s --dry-run";
    let shown = formation.ok("lyon", add);
    assert!(shown.contains("then 43 s for fencing") && shown.contains("db shares these timers"), "{shown}");
    let shown = formation.ok("lyon", &format!("{add} --failover-within 2m"));
    assert!(shown.contains("fails over within 120 s instead of"), "{shown}");
    formation.fails("lyon", &add.replace("db", "nope"), 2, &["no ticket is named `nope`"]);
}

#[test]
fn a_refused_reload_is_a_problem_and_no_repeat_hides_it() {
    let mut formation = Formation::empty();
    let addresses = [(); 3].map(|()| free_address());
    let [paris, lyon, tiebreak] = &addresses;
    let members = format!("--site paris={paris} --site lyon={lyon} --arbitrator tiebreak={tiebreak}");
    formation.ok("", &format!("create acme {members} --ticket db --command /bin/worker"));
    confine(&formation, "paris", true);
    edit(&formation, "hosts/paris/member.toml", &[("\nname =", &format!("\nlisten = \"{paris}\"\nname ="))]);
    formation.ok("", "bundle paris");
    formation.ok("paris", "join paris.bundle --no-start");
    formation.boot("paris");
    let is_refused = |status: &Value| status["problems"].to_string().contains("reload-refused");
    let send = "join paris.bundle --files-only --overwrite";
    let added = "[log]\nformat = \"json\"\n";
    for (file, anchor) in [("member", "[tls]"), ("fenced", "[resource.db]")] {
        let file = format!("hosts/paris/{file}.toml");
        edit(&formation, &file, &[(anchor, &format!("{added}{anchor}"))]);
        formation.ok("", "bundle paris");
        (0..2).for_each(|_| formation.fails("paris", send, 7, &["not in force", "cannot change"]));
        formation.wait_until("paris", "the problem", is_refused);
        edit(&formation, &file, &[(added, "")]);
        formation.ok("", "bundle paris");
        formation.ok("paris", send);
        formation.wait_until("paris", "the end of the problem", |status| !is_refused(status));
    }

    let balancers = free_address();
    edit(
        &formation,
        "paris/member.toml",
        &[("\nname =", &format!("\nhealth-listen = \"{balancers}\"\nname ="))],
    );
    assert_eq!(
        serde_json::from_str::<Value>(&formation.ok("paris", "join paris.bundle --files-only --json"))
            .unwrap()["changed"],
        true
    );
    wait_for("the listener", || TcpStream::connect(&balancers).ok());
    formation.ok("paris", send);
    wait_for("the end of the listener", || TcpStream::connect(&balancers).err());
}
