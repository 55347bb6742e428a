//! `sitegate config`.

use sitegate_test_support::formation::{Formation, free_address, member};
use sitegate_test_support::wait::wait_for;

const APPLY: &str = "config apply new.toml";

#[test]
fn a_text_is_checked_everywhere_committed_and_rolled_back() {
    let mut formation = Formation::start();
    let held = formation.db("paris");
    let first = formation.ok("paris", "config show");
    formation.fails("paris", "config rollback", 1, &["no earlier version"]);
    formation.write("new.toml", &format!("{first}[ticket.web\n"));
    formation.fails("paris", APPLY, 5, &["new.toml:"]);
    formation.write("new.toml", &format!("{first}{}", "# padding\n".repeat(80_000)));
    formation.fails("paris", APPLY, 5, &["768 KiB"]);
    formation.write("new.toml", &format!("{first}[ticket.mail]\nnever = \"paris\"\n"));
    formation.fails("tiebreak", APPLY, 1, &["lyon cannot run with this configuration", "resource.mail"]);

    // The file is edited in place, and is longer than any other request.
    let second = format!("{first}\n# the shop\n[ticket.web]\n{}", "# \"padding\"\n".repeat(10_000));
    formation.write("paris/formation.toml", &second);
    assert!(
        formation.ok("paris", "config apply paris/formation.toml --dry-run").contains("\n+[ticket.web]\n")
    );
    assert_eq!(formation.status("paris")["config_version"], 0);
    formation.kill("tiebreak");
    let applied = formation.run("paris", "config apply paris/formation.toml --reason shop");
    assert!(
        applied.out.contains("version 2 is in force") && applied.err.contains("not checked on tiebreak"),
        "{}",
        applied.err
    );
    formation.ok("lyon", "grant web --site lyon");
    assert!(
        formation
            .ok("lyon", "config apply paris/formation.toml")
            .starts_with("version 2 already has this configuration")
    );
    formation.boot("tiebreak");
    formation.wait_until("tiebreak", "the new version", |status| status["config_version"] == 2);
    assert!(formation.ok("tiebreak", "config show") == second);
    assert!(
        formation
            .ok("lyon", "config history")
            .lines()
            .any(|line| line.starts_with("2 (in force)") && line.ends_with("shop"))
    );

    formation.write("lyon/formation.toml", &first.replace("\"8s\"", "\"9s\""));
    formation.fails("lyon", "reload", 5, &["sitegate config apply"]);
    formation.fails("lyon", "config apply lyon/formation.toml --replaces 1", 1, &["no longer at version 1"]);
    formation.fails(
        "lyon",
        "config rollback 1",
        1,
        &["would stop the resources of held tickets", "web", "--force"],
    );
    for _ in 0..2 {
        formation.ok("lyon", "config rollback 1 --force");
        assert_eq!(formation.status("paris")["config_version"], 3);
    }
    assert_eq!(formation.ok("paris", "config show"), first);
    assert_eq!(formation.db("paris"), held);
}

#[test]
fn only_one_of_two_applies_to_a_version_is_committed() {
    let formation = Formation::start();
    let first = formation.ok("paris", "config show");
    let apply = |host: &'static str| {
        formation.write(&format!("{host}.toml"), &format!("{first}# by {host}\n"));
        (host, formation.run(host, &format!("config apply {host}.toml --replaces 0")).code)
    };
    let ended = std::thread::scope(|scope| {
        ["paris", "lyon"].map(|host| scope.spawn(move || apply(host))).map(|thread| thread.join().unwrap())
    });
    let ([(winner, Some(0)), (_, Some(1))] | [(_, Some(1)), (winner, Some(0))]) = ended else {
        panic!("{ended:?}")
    };
    assert_eq!(formation.ok("tiebreak", "config show"), format!("{first}# by {winner}\n"));
}

#[test]
fn a_text_with_other_members_resumes_and_a_rollback_keeps_them() {
    let mut formation = Formation::start();
    let held = formation.db("paris");
    let first = formation.ok("paris", "config show");
    let address = free_address();
    let from = first.find("id = 3").unwrap();
    let to = first.find("\n[ticket-defaults]").unwrap();
    let oslo = format!("id = 7\nname = \"oslo\"\nrole = \"arbitrator\"\naddress = [\"{address}\"]\n");
    let second = format!("{}{oslo}{}[ticket.web]\n", &first[..from], &first[to..]);
    formation.write("new.toml", &second);
    let dry = formation.run("paris", &format!("{APPLY} --dry-run"));
    assert!(dry.err.contains("would add oslo (id 7)\nwould remove tiebreak (id 3)\n"), "{dry:?}");
    formation.fails("tiebreak", APPLY, 1, &["another member"]);
    formation.fails("paris", APPLY, 2, &["does not list tiebreak (id 3)", "--yes"]);
    assert_eq!(formation.ok("paris", "config show"), first, "nothing has changed");
    let confirmed = format!("{APPLY} --yes");
    formation.fails("paris", &format!("{confirmed} --timeout 2s"), 4, &["repeat the command"]);
    formation.set_up("oslo", "oslo", "arbitrator", &address, &second);
    assert!(
        formation
            .ok("lyon", &confirmed)
            .ends_with("version 2 is in force; 3 voters: survives the loss of 1\n")
    );
    assert_eq!(formation.ok("oslo", "config show"), second);

    formation.write("new.toml", &first);
    formation.fails("paris", APPLY, 1, &["ids are never reused", "such as 8"]);
    formation.ok("oslo", "config rollback");
    let status = formation.status("paris");
    assert!(member(&status, "tiebreak").is_null() && member(&status, "oslo")["membership"] == "voter");
    assert!(!formation.ok("paris", "config show").contains("ticket.web"));
    assert_eq!(formation.db("paris"), held);
}

#[test]
fn only_operators_change_the_formation() {
    let formation = Formation::start();
    let text = formation.ok("paris", "config show");
    let paris = text.split('"').find(|part| part.starts_with("127.")).unwrap();
    formation.write("new.toml", &text);
    formation.ok("", "pki issue --viewer grafana");
    for certificate in ["pki/viewer-grafana/grafana.pem", "pki/tiebreak/tiebreak.pem"] {
        let place = format!("--member {paris} --cert {certificate}");
        assert_eq!(formation.ok("", &format!("config show {place}")), text);
        for line in [APPLY, "member remove lyon", "recover --dead lyon --reason x --dry-run"] {
            formation.fails("", &format!("{line} {place}"), 6, &["read-only"]);
        }
    }
    let applied = formation.ok("", &format!("{APPLY} --member {paris} --cert pki/operator-admin/admin.pem"));
    assert!(applied.starts_with("version 1 is in force"), "{applied}");
    assert!(formation.ok("lyon", "config history").contains("operator admin"));
}

#[test]
fn forgetting_a_ticket_frees_its_registers_and_its_tokens_go_on() {
    let mut formation = Formation::start();
    let first = formation.ok("paris", "config show");
    let apply = |formation: &Formation, text: &str| {
        formation.write("new.toml", text);
        formation.ok("paris", APPLY);
    };
    let grant = |formation: &Formation| {
        let printed = formation.ok("lyon", "grant web --site lyon");
        printed.split_whitespace().last().unwrap().parse::<u64>().unwrap()
    };
    let with_web = format!("{first}[ticket.web]\n");
    apply(&formation, &with_web);
    let before = grant(&formation);
    formation.ok("lyon", "revoke web");
    apply(&formation, &first);

    formation.kill("tiebreak");
    assert!(formation.ok("paris", "ticket forget web").contains("while tiebreak does not answer"));
    formation.boot("tiebreak");
    formation.wait_until("tiebreak", "it votes", |status| status["standing"] == "voting");
    wait_for("the purge", || {
        (!formation.ok("paris", "ticket forget web").contains("not freed")).then_some(())
    });
    formation.kill("paris");
    formation.boot("paris");
    formation.wait_until("paris", "it votes", |status| status["standing"] == "voting");
    assert_eq!(formation.ok("paris", "ticket forget web").trim(), "nothing is left of web");

    apply(&formation, &with_web);
    assert!(grant(&formation) > before);
}

/// Each command races with the previous one's commit, so the test repeats them several times.
#[test]
fn apply_and_forget_report_accurate_results() {
    let formation = Formation::start();
    let first = formation.ok("paris", "config show");
    for host in ["paris", "lyon", "tiebreak"].into_iter().cycle().take(12) {
        formation.write("new.toml", &format!("{first}[ticket.web]\n"));
        formation.ok("paris", APPLY);
        formation.ok(host, "grant web --site lyon");
        formation.ok(host, "revoke web");
        formation.write("new.toml", &first);
        formation.ok("paris", APPLY);
        if !formation.ok(host, "ticket forget web").contains("not freed") {
            assert_eq!(formation.ok(host, "ticket forget web").trim(), "nothing is left of web");
        }
    }
}

#[test]
fn apply_refuses_to_strand_a_held_ticket_and_announces_a_move() {
    let formation = Formation::start();
    let first = formation.ok("paris", "config show");
    let held = formation.db("paris");
    for (terms, cause) in [
        ("with = \"web\"\n[ticket.web]\norder = [\"paris\", \"lyon\"]", "waits for web"),
        ("never = \"paris\"\nafter = \"web\"\n[ticket.web]", "waits for web"),
        ("prerequisites = [\"always state eq ok\"]", "prerequisite"),
        ("never = \"paris\"\nprerequisites = [\"auto replica eq ok\"]", "`never`"),
    ] {
        formation.write("new.toml", &format!("{first}{terms}\n"));
        for line in [APPLY, &format!("{APPLY} --dry-run")] {
            formation.fails("lyon", line, 1, &["would stop", "db at paris", cause, "--force"]);
        }
    }
    assert_eq!(formation.db("paris"), held);
    formation.write("new.toml", &format!("{first}never = \"paris\"\n"));
    formation.ok("lyon", "standby lyon");
    formation.fails("lyon", APPLY, 1, &["would stop", "db at paris", "--force"]);
    formation.ok("lyon", "online lyon");
    formation
        .wait_until("lyon", "a successor", |status| status["tickets"][0]["forecast"]["successor"] == "lyon");
    let applied = formation.run("lyon", APPLY);
    assert!(
        applied.code == Some(0) && applied.err.contains("moves to another site: db at paris"),
        "{applied:?}"
    );
    formation.wait_until("lyon", "the move", |status| status["tickets"][0]["holder"] == "lyon");
}

#[test]
fn an_apply_leaves_the_formation_healthy() {
    let formation = Formation::start();
    formation.write("new.toml", &formation.ok("paris", "config show").replace("\"8s\"", "\"9s\""));
    formation.ok("paris", APPLY);
    assert_eq!(formation.status("lyon")["config_file_outdated"], true);
    // Once this newer problem is shown, any problem from the apply would be shown too.
    formation.ok("paris", "standby lyon --keep");
    formation.wait_for_warning("tiebreak", "lyon is on standby");
    formation.ok("paris", "online lyon");
    wait_for("health", || (formation.run("tiebreak", "health").code == Some(0)).then_some(()));
}

#[test]
fn manual_does_not_change_while_a_site_is_unreachable() {
    let mut formation = Formation::start();
    let first = formation.ok("paris", "config show");
    let write = |formation: &Formation, web: &str| formation.write("new.toml", &format!("{first}{web}"));
    write(&formation, "[ticket.web]\nmanual = true\n");
    formation.ok("paris", APPLY);
    formation.kill("lyon");
    formation.wait_until_lost("paris", "lyon");
    for _ in ["at once", "after a version without the ticket"] {
        write(&formation, "[ticket.web]\n");
        formation.fails("paris", &format!("{APPLY} --force"), 1, &["`manual` of web", "unreachable: lyon"]);
        write(&formation, "");
        formation.ok("paris", APPLY);
    }
    formation.boot("lyon");
    formation.wait_until_voting("paris");
    write(&formation, "[ticket.web]\n");
    formation.ok("paris", APPLY);
}
