//! No command stops a service that no site would start, and commands report their true result.

use std::fs;

use sitegate_test_support::formation::{Formation, Setup, TICKETS, free_address, member};
use sitegate_test_support::wait::wait_for;

fn with_tickets(more: &str) -> Formation {
    Formation::start_with(Setup { tickets: TICKETS.to_owned() + more, ..Setup::default() })
}

#[test]
fn stranding_a_follower_needs_force_and_standby_warns() {
    let formation = with_tickets("[ticket.web]\nwith = \"db\"\nnever = \"lyon\"\n");
    formation.ok("paris", "grant web --site paris");
    for line in ["move db --to lyon", "move db --to lyon --dry-run"] {
        formation.fails("lyon", line, 1, &["web at paris", "`never`", "--force"]);
    }
    assert!(formation.run("paris", "standby paris").err.contains("no start in sight: web at paris"));
    formation.ok("paris", "online paris");
    formation.ok("paris", "move db --to paris");
    formation.ok("paris", "move db --to lyon --force");
}

/// The site may return while the move waits for its answer.
#[test]
fn a_move_to_an_unreachable_site_has_its_stops_checked() {
    let mut formation = with_tickets("[ticket.web]\nwith = \"db\"\nnever = \"lyon\"\n");
    formation.ok("paris", "grant web --site paris");
    formation.kill("lyon");
    formation.wait_until_lost("paris", "lyon");
    formation.fails("paris", "move db --to lyon", 1, &["lyon does not answer", "web at paris"]);
}

#[test]
fn a_move_fails_if_the_start_does() {
    let start = r#"start = { command = ["/bin/sh", "-c", "[ {name} = paris ] || { sleep 2; exit 9; }"], within = "9s" }"#;
    let resources = format!("[resource.db]\n{start}\nfence = []\nunfenced = true\n");
    let formation = Formation::start_with(Setup { resources, ..Setup::default() });
    formation.fails("paris", "move db --to lyon", 7, &["lyon"]);
}

#[test]
fn a_lone_holder_outlasts_a_failed_commit_and_can_be_left() {
    let formation = with_tickets("without-quorum = \"run\"\ntakeover = \"confirmed\"\n");
    formation.wait_until("lyon", "a lone holder", |status| {
        status["tickets"][0]["forecast"]["running_alone"] == true
    });
    let held = formation.db("lyon");
    formation.break_disk("paris");
    formation.ok("lyon", "attr set db lag 1");
    // The disk probe may raise `disk-fails` before the commit has been stuck for long enough to count.
    wait_for("the stuck commit", || {
        (formation.run("lyon", "move db --to lyon --dry-run").code == Some(1)).then_some(())
    });
    assert!(formation.status("lyon")["problems"].to_string().contains("disk-fails"));
    formation.fails("lyon", "move db --to lyon", 1, &["cannot write", "attest-dead paris"]);
    assert_eq!(formation.db("lyon"), held);
    formation
        .wait_until("tiebreak", "the report", |status| status["problems"].to_string().contains("disk-fails"));
    let attested = formation.run("tiebreak", "attest-dead paris --reason disk --yes-i-have-seen-it-dead");
    assert!(attested.code == Some(0) && attested.err.contains("has fenced its tickets"), "{attested:?}");
    formation.wait_until("lyon", "the takeover", |status| status["tickets"][0]["holder"] == "lyon");
    assert!(!formation.status("lyon")["problems"].to_string().contains("link-down"));
}

#[test]
fn a_failed_commit_is_repeated_without_recovery_peers_and_keeps_the_lease() {
    let mut formation = with_tickets("without-quorum = \"run\"\ntakeover = \"confirmed\"\n");
    formation
        .wait_until("paris", "a lone holder", |it| it["tickets"][0]["forecast"]["running_alone"] == true);
    let held = formation.db("paris");
    formation.kill("lyon");
    formation.break_disk("paris");
    assert_ne!(formation.run("paris", "attr set db lag 1 --timeout 1s").code, Some(0));
    formation.repair_disk("paris");
    formation.ok("paris", "attr set db lag 2");
    formation.restart_member("paris", |_| {});
    formation.wait_until("paris", "a vote", |status| status["standing"] == "voting");
    assert_eq!(formation.ok("paris", "attr get db lag").trim(), "2");
    assert_eq!(formation.db("paris"), held);
}

#[test]
fn a_holder_keeps_a_ticket_that_only_its_lost_copy_of_the_configuration_had() {
    let mut formation = Formation::start();
    formation.write("new.toml", &(formation.ok("paris", "config show") + "[ticket.web]\n"));
    formation.ok("paris", "config apply new.toml");
    formation.ok("paris", "grant web --site paris");
    let token = formation.status("paris")["tickets"][1]["token"].take();
    formation.restart_member("paris", |it| fs::remove_file(it.path("paris/state/committed.json")).unwrap());
    formation.wait_until("paris", "the text", |status| status["config_version"] == 2);
    formation.ok("paris", "grant web --site paris");
    assert_eq!(formation.status("paris")["tickets"][1]["token"], token);
}

#[test]
fn a_replacement_mentions_the_standby_and_is_not_repeated_for_a_dead_host() {
    let mut formation = Formation::start();
    formation.ok("paris", "standby lyon");
    formation.kill("lyon");
    formation.wait_until_lost("paris", "lyon");
    let address = free_address();
    let replace = format!("member replace lyon --address {address}");
    assert!(formation.run("paris", &format!("{replace} --no-wait")).err.contains("the standby of lyon ends"));
    let text = wait_for("the new address", || {
        Some(formation.ok("paris", "config show")).filter(|it| it.contains(&address))
    });
    formation.set_up("lyon2", "lyon", "site", &address, &text);
    formation.ok("paris", &replace);
    formation.kill("lyon2");
    formation.wait_until("paris", "the loss", |status| member(status, "lyon")["reachable"] == false);
    formation.fails("paris", &replace, 1, &["member readmit lyon"]);
}

#[test]
fn a_move_ends_with_the_downtime_of_its_group() {
    let formation = with_tickets("[ticket.web]\nwith = \"db\"\n");
    formation.ok("paris", "grant web --site paris --wait-started");
    // The member that is asked learns of the release in another way when it is the target.
    for site in ["lyon", "paris", "lyon", "paris"] {
        let said = formation.run("paris", &format!("move db --to {site}")).err;
        let last = said.lines().last().unwrap_or_default();
        assert!(
            last.starts_with("db and its followers were down for ") && last.contains(" s for the st"),
            "{said}"
        );
    }
}

#[test]
fn force_warns_of_a_start_that_may_fail() {
    let tickets = TICKETS.to_owned() + "[ticket.web]\nwith = \"db\"\ncritical = true\n";
    let formation = Formation::start_with(Setup { tickets, ..Setup::default() });
    formation.ok("paris", "grant web --site paris --wait-started");
    let held = formation.db("paris");
    let (file, program) = (formation.path("lyon/fenced.toml"), formation.path("lyon/start"));
    let original = fs::read_to_string(&file).unwrap();
    for ticket in ["db", "web"] {
        std::os::unix::fs::symlink("/bin/true", &program).unwrap();
        let table = format!("[resource.{ticket}]\n");
        fs::write(
            &file,
            original.replace(
                &table,
                &format!("{table}start = {{ command = [\"{}\"], within = \"1s\" }}\n", program.display()),
            ),
        )
        .unwrap();
        formation.ok("lyon", "reload");
        fs::remove_file(&program).unwrap();
        formation.wait_for_warning("paris", &format!("lyon could not start {ticket}"));
        formation.fails("paris", "move db --to lyon", 1, &["not ready"]);
        let said = formation.ok("paris", "move db --to lyon --force --dry-run");
        assert!(said.contains("lyon/start"), "{said}");
        assert_eq!(formation.db("paris"), held);
    }
}

#[test]
fn a_dead_holder_of_a_group_has_one_headline_and_two_notifications() {
    let tickets = TICKETS.to_owned() + "[ticket.web]\nwith = \"db\"\n";
    let command = r#"["/bin/sh", "-c", "echo $SITEGATE_EVENT $SITEGATE_TEXT >>{host}/sent"]"#;
    let member = format!("[notify]\nevents = \"incidents\"\ncommand = {command}\n");
    let mut formation = Formation::start_with(Setup { tickets, member, ..Setup::default() });
    formation.ok("paris", "grant web --site paris --wait-started");
    let file = formation.path("tiebreak/sent");
    let sent = |kind: &str| wait_for(kind, || fs::read_to_string(&file).ok().filter(|it| it.contains(kind)));
    formation.kill("paris");
    sent("incident-began");
    formation.wait_until("tiebreak", "the failover", |it| it["summary"]["held"]["lyon"] == 2);
    formation.wait_for_warning("tiebreak", "no site could take db over from lyon");
    let status = formation.run("tiebreak", "status").out;
    assert!(
        status.starts_with("WARNING: paris is unreachable\n") && status.matches("; see ").count() == 1,
        "{status}"
    );
    formation.boot("paris");
    let sent = sent("incident-ended");
    let [began, ended] = Vec::from_iter(sent.lines())[..] else { panic!("{sent}") };
    assert!(
        began.contains("critical: paris holds db, web ") && began.contains("next: lyon takes db over"),
        "{sent}"
    );
    assert!(ended.contains("resolved after"), "{sent}");
    let history = formation.ok("tiebreak", "history");
    assert!(history.matches("critical:").count() == 1 && history.contains("as a result"), "{history}");
}
