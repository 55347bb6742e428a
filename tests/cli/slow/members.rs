//! `sitegate member add`, `remove` and `replace`.

use sitegate_test_support::formation::{Formation, free_address, member};
use sitegate_test_support::wait::wait_for;

#[test]
fn a_site_joins_and_another_leaves_while_the_ticket_stays() {
    let mut formation = Formation::start();
    let held = formation.db("paris");
    let address = free_address();
    let add = format!("member add rome --role site --address {address}");
    let dry = formation.ok("lyon", &format!("{add} --dry-run"));
    assert_eq!(dry, "dry run: rome would be a voter; 4 voters: survives the loss of 1\n");
    assert!(member(&formation.status("lyon"), "rome").is_null());

    let wrong = format!("member add rome --role site --address {} --timeout 2s", free_address());
    formation.fails("lyon", &wrong, 4, &["pki issue --member rome", "config show"]);
    formation.wait_for_warning("paris", "rome has not connected yet");
    formation.ok("tiebreak", &format!("{add} --no-wait"));
    assert_eq!(member(&formation.status("tiebreak"), "rome")["membership"], "joining");
    let text = formation.ok("tiebreak", "config show");
    assert!(text.contains(&address) && text.contains("# the test's formation"), "{text}");
    formation.set_up("rome", "rome", "site", &address, &text);
    for _ in 0..2 {
        assert_eq!(formation.ok("paris", &add), "rome is a voter; 4 voters: survives the loss of 1\n");
    }
    assert_eq!(formation.status("paris")["config_file_outdated"], true);

    formation.fails("rome", "member remove paris", 1, &["paris holds db", "sitegate standby paris"]);
    for host in ["lyon", "lyon", "rome"] {
        let removed = formation.ok(host, "member remove lyon --reason closed");
        assert_eq!(removed, "lyon is removed; 3 voters: survives the loss of 1\n");
    }
    formation.wait_for_warning("lyon", "was removed from the formation");
    assert!(formation.ok("rome", "member list").contains("removed: lyon (id 2)"));
    assert_eq!(formation.db("paris"), held);
    formation.ok("paris", "move db --to rome");
}

#[test]
fn a_dead_member_is_replaced_although_the_client_dies() {
    let mut formation = Formation::start();
    let held = formation.db("paris");
    let address = free_address();
    let replace = format!("member replace tiebreak --address {address}");
    let dry = formation.run("paris", &format!("{replace} --dry-run"));
    assert!(dry.code == Some(0) && dry.err.contains("2 voters: survives no loss"), "{dry:?}");
    formation.fails("tiebreak", &replace, 1, &["another member"]);
    formation.kill("tiebreak");
    formation.wait_until_lost("paris", "tiebreak");
    formation.fails("paris", "member remove lyon", 1, &["no answer from tiebreak"]);

    let client = formation.spawn("paris", &replace);
    formation.wait_until("paris", "the removal", |status| status["voters"] == 2);
    drop(client);
    formation.ok("lyon", &format!("{replace} --no-wait"));
    formation.wait_for_warning("lyon", "two voters");
    let text = formation.ok("lyon", "config show");
    formation.set_up("successor", "tiebreak", "arbitrator", &address, &text);
    for _ in 0..2 {
        assert!(formation.ok("lyon", &replace).ends_with("3 voters: survives the loss of 1\n"));
    }
    assert_eq!(member(&formation.status("lyon"), "tiebreak")["id"], 4);
    formation.boot("tiebreak");
    formation.wait_until("tiebreak", "its retirement", |status| status["standing"] == "retired");
    assert_eq!(formation.db("paris"), held);
}

#[test]
fn mistakes_are_refused_with_advice() {
    let formation = Formation::start();
    let text = formation.ok("paris", "config show");
    let taken = text.split('"').find(|part| part.starts_with("127.")).unwrap();
    let free = free_address();
    for (line, words) in [
        ("member remove lion".to_owned(), "did you mean lyon?"),
        (format!("member add rome --role site --address {taken}"), "is an address of paris"),
        (format!("member add rome --role site --address {free} --address {free}"), "each address once"),
        (format!("member add lyon --role site --address {free}"), "member replace lyon"),
        (format!("member replace paris --address {taken}"), "member readmit paris"),
    ] {
        formation.fails("lyon", &line, 1, &[words]);
    }
    formation.ok("lyon", &format!("member add rome --role arbitrator --address {free} --no-wait"));
    // A majority has recorded the change, and paris need not be part of it.
    formation.wait_until("paris", "the learner", |status| !member(status, "rome").is_null());
    let last = formation.ok("paris", "member remove rome --json");
    let last: serde_json::Value = serde_json::from_str(last.lines().last().unwrap()).unwrap();
    assert_eq!(last["formation"]["voters"], serde_json::json!(["paris", "lyon", "tiebreak"]));
    // The members connect again after a change, and until then the holder has too few acks for the next.
    let removed = wait_for("lyon supports paris again", || {
        Some(formation.run("paris", "member remove tiebreak"))
            .filter(|it| !it.err.contains("does not reach a quorum of the new voters"))
    });
    assert_eq!(removed.code, Some(0), "{removed:?}");
    formation.fails("paris", "member remove lyon", 1, &["fewer than two voters"]);
}

#[test]
fn fault_tolerance_counts_voters_that_are_down() {
    let mut formation = Formation::start();
    formation.kill("tiebreak");
    formation.wait_until_lost("paris", "tiebreak");
    let add = format!("member add oslo --role arbitrator --address {} --dry-run", free_address());
    for line in [&add, "config apply paris/formation.toml --dry-run"] {
        let printed = formation.ok("paris", line);
        assert!(printed.ends_with("voters, with tiebreak down: survives no loss\n"), "{printed}");
    }
    let replace = format!("member replace tiebreak --address {} --dry-run", free_address());
    assert!(formation.ok("paris", &replace).ends_with("3 voters: survives the loss of 1\n"));
}
