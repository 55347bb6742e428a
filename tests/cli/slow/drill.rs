//! `sitegate drill` and `tune` against real daemons.

use serde_json::{Value, json};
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

/// The first group in the report that `host` writes.
fn reported(formation: &Formation, host: &str) -> Value {
    let file = formation.path("report.json");
    formation.ok(host, &format!("history --report {}", file.display()));
    serde_json::from_slice::<Value>(&std::fs::read(file).unwrap()).unwrap()["groups"][0].take()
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
    let changes = wait_for("the way back in the report", || {
        reported(&formation, "tiebreak")["changes"]
            .as_array()
            .filter(|it| it[it.len() - 1]["kind"] == "move")
            .cloned()
    });
    let [.., drill, back] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!(
        [&drill["drill"]["outcome"], &drill["drill"]["way_back"], &back["to"]],
        ["failed", "returned", "paris"]
    );
    assert!(changes.iter().all(|it| it["kind"] != "failover") && back["by"].is_string(), "{changes:?}");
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
    assert_eq!(reported(&formation, "tiebreak")["changes"][0]["drill"]["outcome"], "cancelled");
}

#[test]
fn a_ticket_that_needs_a_person_is_drilled_and_judged_by_its_objectives() {
    for terms in ["takeover = \"confirmed\"\n", "manual = true\n"] {
        let tickets = TICKETS.replace("order = [\"paris\", \"lyon\"]\n", terms) + "rto = \"10m\"\n";
        let mut formation = Formation::start_with(Setup { tickets, ..Setup::default() });
        let drill = |formation: &Formation, host: &str| {
            let ended = wait_for("a drill that begins", || {
                Some(formation.run(host, "drill db --yes --stay --json")).filter(|it| !it.out.is_empty())
            });
            (ended.code, serde_json::from_str::<Value>(&ended.out).unwrap())
        };
        let (code, record) = drill(&formation, "paris");
        assert_eq!(
            (code, &record["outcome"], &record["way_back"]),
            (Some(0), &json!("passed"), &json!("stayed")),
            "{record}"
        );
        assert_eq!(formation.db("lyon").0, "lyon");
        wait_for("the saved date", || {
            formation.path("tiebreak/state/events/drills-1.json").exists().then_some(())
        });
        formation.kill("tiebreak");
        formation.boot("tiebreak");
        let metric = "sitegate_last_passed_drill_timestamp_seconds{ticket=\"db\"} ";
        formation.wait_until_ready();
        wait_for("the drill's date", || formation.metrics("tiebreak").contains(metric).then_some(()));

        formation.ok("lyon", "ticket set db --rto 1ms");
        let (code, record) = drill(&formation, "lyon");
        assert!(code != Some(0) && record["text"].as_str().unwrap().contains("`rto` of 1 ms"), "{record}");
        formation.kill("lyon");
        let db = reported(&formation, "tiebreak");
        assert_eq!(
            [&db["verdict"], &db["last_tests"][0]["passed"], &db["last_tests"][1]["passed"]],
            [&json!("missed"), &json!(true), &json!(false)]
        );
    }
}

#[test]
fn a_forecast_beyond_an_objective_is_a_warning() {
    let formation = formation();
    formation.ok("lyon", "ticket set db --rto 5s --rpo 0s");
    assert!(formation.ok("lyon", "ticket set db --rto 5s").contains("nothing was changed"));
    formation.wait_for_warning(
        "tiebreak",
        "but its `rto` is 5 s; sitegate watches no data of db, but its `rpo` is 0 s",
    );
    let checked = formation.run("", &format!("check {}", formation.path("paris").display()));
    assert!((checked.out + &checked.err).contains("but its `rto` is 5 s"));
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
