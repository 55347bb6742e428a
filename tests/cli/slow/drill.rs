//! `sitegate drill` and `tune` against real daemons.

use sitegate_test_support::formation::{Formation, Setup, TICKETS};
use sitegate_test_support::wait::wait_for;

fn formation() -> Formation {
    formation_with("", "")
}

fn formation_with(followers: &str, hooks: &str) -> Formation {
    // With less time, a busy machine fences too late, and the drill fails in another way.
    let resources = "kill-within = \"1500ms\"\n[resource.db]\nlast-level-may-fail = true\n\
                     fence = [{ driver = \"command\", command = [\"/bin/true\"], within = \"2s\" }]\n";
    let tickets = TICKETS.replace("acquire-after = \"2s\"", "acquire-after = \"6s\"") + followers;
    let formation =
        Formation::start_with(Setup { tickets, resources: resources.to_owned() + hooks, ..Setup::default() });
    formation.wait_until("paris", "all is well", |status| {
        status["problems"].as_array().is_some_and(Vec::is_empty)
    });
    formation
}

#[test]
fn a_drill_fails_over_moves_back_and_is_remembered() {
    let formation =
        formation_with("[ticket.web]\nwith = \"db\"\n", "[resource.web]\nfence = []\nunfenced = true\n");
    formation.ok("paris", "grant web --site paris --wait-started");
    formation.fails("lyon", "drill db --yes", 1, &["fence plan of paris", "nothing was changed"]);
    let unconfirmed = wait_for("a healthy formation", || {
        Some(formation.run("paris", "drill db")).filter(|ended| !ended.err.contains("not healthy"))
    });
    assert!(unconfirmed.code == Some(2) && unconfirmed.err.contains("--yes"), "{unconfirmed:?}");
    // On a busy machine a late heartbeat blocks the drill, or cancels it before anything is fenced.
    let drilled = wait_for("a drill that fences", || {
        Some(formation.run("paris", "drill db --yes --within 1s"))
            .filter(|ended| ended.out.contains("paris fenced db"))
    });
    for line in ["lyon acquired db", "db runs at lyon", "FAILED: the ", "recovered in "] {
        assert!(drilled.out.contains(line) && drilled.code != Some(0), "{line}: {drilled:?}");
    }
    assert_eq!(formation.db("paris").0, "paris");
    assert_eq!(formation.status("paris")["tickets"][0]["takeovers"], 0);
    for ticket in ["db", "web"] {
        wait_for(&format!("the history of {ticket} to have the downtime"), || {
            let history = formation.ok("tiebreak", &format!("history {ticket}"));
            history.contains("failed over paris → lyon: a drill at paris; down for").then_some(())
        });
    }
    assert!(formation.ok("lyon", "explain db").contains("db drill FAILED: "));
    assert!(formation.metrics("paris").contains("sitegate_drills_failed_total 1"));
    assert!(formation.ok("lyon", "tune db").contains("Fences after a lost lease: 1."));
}

#[test]
fn a_lost_member_cancels_a_drill_and_bars_the_next() {
    let mut formation = formation();
    let before = formation.db("paris");
    let mut drill = formation.spawn("paris", "drill db --yes");
    formation
        .wait_until("paris", "the drill begins", |status| status["tickets"][0]["local"]["drill"] == true);
    formation.kill("lyon");
    assert_eq!(drill.0.wait().unwrap().code(), Some(1));
    formation.wait_for_warning("paris", "lyon");
    formation.fails("paris", "drill db --yes", 1, &["not healthy"]);
    assert_eq!(formation.db("paris"), before);
}

#[test]
fn a_plan_that_stops_nothing_fails_the_drill_and_no_other_site_starts() {
    let hook = |script| format!("{{ command = [\"/bin/sh\", \"-c\", \"{script}\"], within = \"2s\" }}");
    let start = hook("touch {host}/up");
    let status = hook("test -e {host}/up || exit 3");
    let formation = formation_with("", &format!("start = {start}\nstatus = {status}\n"));
    let drilled = wait_for("a drill that fences", || {
        Some(formation.run("paris", "drill db --yes")).filter(|ended| ended.out.contains("lost the lease"))
    });
    for words in ["FAILED: ", "`status` show", "paris keeps db"] {
        assert!(drilled.out.contains(words) && drilled.code != Some(0), "{words}: {drilled:?}");
    }
    let token = formation.db("paris").1;
    std::fs::remove_file(formation.path("paris/up")).unwrap();
    wait_for("paris to start it again", || formation.path("paris/up").exists().then_some(()));
    assert!(formation.db("paris").1 > token && !formation.path("lyon/up").exists());
}
