//! What programs for earlier releases rely on, and what a member does with the files of a later one.

use std::fs;

use serde_json::{Value, json};
use sitegate_test_support::wait::wait_for;

use super::ground::Ground;
use super::started;

#[test]
fn status_and_metrics_have_all_tickets_unless_asked_otherwise() {
    const TICKETS: usize = 1001;
    let ground = Ground::new();
    let more: Vec<String> = (1..TICKETS).map(|number| format!("[ticket.t{number}]\n")).collect();
    ground
        .write_tickets(&format!("[ticket-defaults]\nacquire-after = \"5s\"\n[ticket.db]\n{}", more.concat()));
    let _paris = ground.start("paris");
    let listed = |status: &Value| (status["tickets"].as_array().unwrap().len(), status["more"].is_string());
    let status = wait_for("paris to know its tickets", || {
        let status = ground.api("paris").try_get("/v1/status")?.json();
        (status["summary"]["tickets"] == TICKETS).then_some(status)
    });
    assert_eq!(listed(&status), (TICKETS, false));
    assert_eq!(listed(&ground.get("paris", "/v1/status?limit=7").json()), (7, true));
    let shown = serde_json::from_str(&ground.shown("paris", &["status", "--json"])).unwrap();
    assert_eq!(listed(&shown), (TICKETS, false));

    for (path, series) in [
        ("/metrics", TICKETS),
        ("/metrics?scraper=own", TICKETS),
        ("/metrics/tickets", TICKETS),
        ("/metrics?tickets=false", 0),
    ] {
        let page = ground.get("paris", path);
        assert_eq!(
            (page.status, page.body.matches("\nsitegate_ticket_token{").count()),
            (200, series),
            "{path}"
        );
    }
}

#[test]
fn a_revoke_of_one_leased_ticket_ignores_its_site() {
    let (ground, _fence_daemons, _sites) = started(&["paris"]);
    assert_eq!(ground.grant("paris")["event"], "done");
    let by_pattern = json!({ "command": "revoke", "tickets": ["*"], "site": "lyon" });
    assert_eq!(ground.give("paris", &by_pattern)["code"], "not-manual");
    let by_name = json!({ "command": "revoke", "ticket": "db", "site": "lyon", "timeout_ms": 20_000 });
    assert_eq!(ground.give("paris", &by_name)["event"], "done");
    wait_for("db to be free", || ground.ticket("paris")["holder"].is_null().then_some(()));
}

#[test]
fn files_of_a_later_version_are_refused_with_that_reason() {
    let ground = Ground::new();
    let assert_refused = |reason: &str| {
        let (status, said) = ground.run("paris", &[]);
        assert!(!status.success() && said.contains(reason) && !said.contains("corrupt"), "{said}");
    };
    fs::write(ground.of("paris", "state/members"), "sitegate formation 2\n").unwrap();
    assert_refused("a later version of sitegate wrote it in format 2");
    let store = ground.of("paris", "state/store.redb");
    let later = b"sitegate store\n\x05 and anything at all";
    fs::write(&store, later).unwrap();
    assert_refused("has format 5, but this version reads formats up to 4");
    assert_eq!(fs::read(store).unwrap(), later);
}
