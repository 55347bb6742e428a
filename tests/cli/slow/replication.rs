//! Replication that the holder watches through the command `in-sync`.

use std::fs;

use serde_json::Value;
use sitegate_api::postgres::{DATA_CHECK, DATA_REPLACED};
use sitegate_test_support::formation::{Formation, Setup, TICKETS};

fn forecast(status: &Value) -> &Value {
    &status["tickets"][0]["forecast"]
}

/// A formation in which the standby is current unless the file `cut` exists.
fn with_command() -> Formation {
    let formation = Formation::start();
    formation.fails("lyon", "ticket set db --max-lag 1s", 2, &["use 5s or more"]);
    for site in ["paris", "lyon"] {
        let (file, cut) = (formation.path(site).join("member.toml"), formation.path("cut"));
        let hook = format!(
            "[ticket.db]\nin-sync = {{ command = [\"/bin/sh\", \"-c\", \"! cat {} 2>/dev/null\"] }}\n",
            cut.display()
        );
        fs::write(&file, fs::read_to_string(&file).unwrap() + &hook).unwrap();
        formation.ok(site, "reload");
    }
    formation
}

#[test]
fn an_old_copy_takes_over_only_when_it_is_forced() {
    let mut formation = with_command();
    formation.wait_until("lyon", "an unknown loss", |status| forecast(status)["loss_unknown"] == true);
    for line in ["status", "explain db", "move db --to lyon --dry-run"] {
        let ended = formation.run("lyon", line);
        assert!((ended.out + &ended.err).contains("unknown"), "{line}");
    }
    formation.ok("lyon", "ticket set db --max-lag 5s");
    formation
        .wait_until("lyon", "a bound", |status| forecast(status)["loss"]["at_most_ms"].as_u64() > Some(5000));
    assert!(formation.ok("lyon", "ticket set db --max-lag 5s").contains("nothing was changed"));
    formation.fails("lyon", "replica reinit db --site lyon", 1, &["only watches"]);

    formation.write("cut", "the link is down");
    let held = formation.db("lyon");
    formation.fails("lyon", "move db --to lyon", 1, &["repair the replication"]);
    formation.wait_for_warning("tiebreak", "the copy at lyon is out of sync since");
    formation.fails(
        "lyon",
        "move db --to lyon --force",
        1,
        &["is out of sync", "replica force db --to lyon"],
    );
    formation.fails("lyon", "replica force db --to lyon --yes-lose-commits", 1, &["nothing has to be lost"]);
    assert_eq!(formation.db("lyon"), held);

    formation.kill("paris");
    formation.wait_for_warning("lyon", "old; to accept the loss, run `sitegate replica force db --to lyon`");
    assert!(forecast(&formation.status("lyon"))["successor"].is_null());
    formation.fails("lyon", "replica force db --to lyon", 2, &["old (", "the link is down", "LOSES"]);
    formation.ok("lyon", "replica force db --to lyon --yes-lose-commits");
    assert_eq!(formation.db("lyon").0, "lyon");

    formation.boot("paris");
    formation.wait_for_warning("lyon", "the copy at paris is out of sync");
    fs::remove_file(formation.path("cut")).unwrap();
    formation.wait_until("lyon", "paris in sync", |status| forecast(status)["successor"] == "paris");
    formation.kill("lyon");
    formation.wait_until("paris", "the failover", |status| status["tickets"][0]["holder"] == "paris");
}

#[test]
fn a_limit_that_nothing_can_check_promises_no_failover() {
    let formation = Formation::start_with(Setup {
        tickets: TICKETS.to_owned() + "max-lag = \"5s\"\n",
        ..Setup::default()
    });
    formation.wait_for_warning("lyon", "neither DRBD alone nor the command `in-sync`");
}

#[test]
fn a_standby_is_not_blamed_for_a_restore_at_the_holder() {
    let formation = Formation::start();
    for (site, role) in [("paris", "primary"), ("lyon", "standby")] {
        formation.ok(site, &format!("attr set db pg-role {role} --site {site}"));
        formation.ok(site, &format!("attr set db pg-problem broken --site {site}"));
    }
    let causes = |status: &Value| {
        let problems = status["problems"].as_array().into_iter().flatten();
        Vec::from_iter(
            problems.filter(|it| it["id"] == "postgres-degraded").map(|it| it["caused_by"].is_string()),
        )
    };
    formation.wait_until("tiebreak", "one cause", |status| causes(status) == [true, false]);
    formation.ok("paris", &format!("attr set db {DATA_CHECK} {DATA_REPLACED} --site paris"));
    formation.wait_until("tiebreak", "two causes", |status| causes(status) == [false, false]);
}
