//! Behaviour that programs for earlier releases rely on.

use serde_json::{Value, json};
use sitegate_test_support::wait::wait_for;

use super::started;
use crate::fixture::Fixture;

#[test]
fn status_and_metrics_have_all_tickets_unless_asked_otherwise() {
    const TICKETS: usize = 1001;
    let fixture = Fixture::new();
    let more: Vec<String> = (1..TICKETS).map(|number| format!("[ticket.t{number}]\n")).collect();
    fixture
        .write_tickets(&format!("[ticket-defaults]\nacquire-after = \"5s\"\n[ticket.db]\n{}", more.concat()));
    let _paris = fixture.start("paris");
    let listed = |status: &Value| (status["tickets"].as_array().unwrap().len(), status["more"].is_string());
    let status = wait_for("paris to know its tickets", || {
        let status = fixture.api("paris").try_get("/v1/status")?.json();
        (status["summary"]["tickets"] == TICKETS).then_some(status)
    });
    assert_eq!(listed(&status), (TICKETS, false));
    assert_eq!(listed(&fixture.get("paris", "/v1/status?limit=7").json()), (7, true));
    let shown = serde_json::from_str(&fixture.shown("paris", &["status", "--json"])).unwrap();
    assert_eq!(listed(&shown), (TICKETS, false));

    for (path, series) in [
        ("/metrics", TICKETS),
        ("/metrics?scraper=own", TICKETS),
        ("/metrics/tickets", TICKETS),
        ("/metrics?tickets=false", 0),
    ] {
        let page = fixture.get("paris", path);
        assert_eq!(
            (page.status, page.body.matches("\nsitegate_ticket_token{").count()),
            (200, series),
            "{path}"
        );
    }
}

#[test]
fn a_revoke_of_one_leased_ticket_ignores_its_site() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    assert_eq!(fixture.grant("paris")["event"], "done");
    let by_pattern = json!({ "command": "revoke", "tickets": ["*"], "site": "lyon" });
    assert_eq!(fixture.give("paris", &by_pattern)["code"], "not-manual");
    let by_name = json!({ "command": "revoke", "ticket": "db", "site": "lyon", "timeout_ms": 20_000 });
    assert_eq!(fixture.give("paris", &by_name)["event"], "done");
    wait_for("db to be free", || fixture.ticket("paris")["holder"].is_null().then_some(()));
}
