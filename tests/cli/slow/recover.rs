//! `sitegate recover`.

use serde_json::{Value, json};
use sitegate_test_support::formation::{Formation, free_address};

const RECOVER: &str = "recover --dead paris,tiebreak --reason flooded";

#[test]
fn a_survivor_continues_alone_and_the_formation_grows_again() {
    let mut formation = Formation::start();
    let (_, token) = formation.db("paris");
    let vouched = format!("{RECOVER} --yes-they-are-gone-for-good");
    formation.fails("lyon", RECOVER, 2, &["--yes-they-are-gone-for-good"]);
    formation.fails("lyon", &vouched, 1, &["paris is reachable"]);
    formation.kill("tiebreak");
    formation.kill("paris");
    formation.wait_until_lost("lyon", "paris");
    formation.fails("lyon", "member remove paris", 1, &["sitegate recover"]);
    formation.ok("lyon", &format!("{RECOVER} --dry-run"));
    for _ in 0..2 {
        let recovered = formation.ok("lyon", &vouched);
        assert!(
            recovered.starts_with("db: last known holder paris") && recovered.contains("; paused\n"),
            "{recovered}"
        );
        assert!(recovered.ends_with("without paris, tiebreak; 1 voter: survives no loss\n"), "{recovered}");
    }
    formation.wait_for_warning("lyon", "only one voter");
    assert!(formation.ok("lyon", "explain db").starts_with("db is not running"));
    assert_only_the_lost_holder_is_paris(&formation);
    formation.ok("lyon", "resume db");
    formation.ok("lyon", "grant db --site lyon");
    let held = formation.db("lyon");
    assert!(held.1 > token << 20, "{held:?}");
    formation.write("new.toml", &format!("{}[ticket.web]\n", formation.ok("lyon", "config show")));
    formation.ok("lyon", "config apply new.toml");

    for (name, role) in [("rome", "site"), ("oslo", "arbitrator")] {
        let address = free_address();
        let add = format!("member add {name} --role {role} --address {address}");
        formation.ok("lyon", &format!("{add} --no-wait"));
        let text = formation.ok("lyon", "config show");
        formation.set_up(name, name, role, &address, &text);
        formation.ok("lyon", &add);
    }
    assert_eq!(formation.status("lyon")["survives"], 1);
    assert_eq!(formation.db("lyon"), held);
}

/// Asserts that text, JSON and metrics all show `db` without a holder.
fn assert_only_the_lost_holder_is_paris(formation: &Formation) {
    assert!(formation.ok("lyon", "status").contains("paris (LOST)"));
    formation.ok("lyon", "status db --holder none");
    let status = formation.status("lyon");
    let ticket = &status["tickets"][0];
    let summary = &status["summary"];
    assert_eq!((&ticket["holder"], &ticket["lost_holder"]), (&Value::Null, &json!("paris")));
    assert_eq!((&summary["held"], &summary["free"]), (&json!({}), &json!(1)));
    let metrics = formation.metrics("lyon");
    assert!(metrics.contains("sitegate_ticket_token{") && !metrics.contains("site=\"paris\""), "{metrics}");
}
