//! `sitegate reload` against all daemons of a host.

use sitegate_test_support::wait::wait_for;

use super::started;
use crate::fixture::{Fixture, SITES};

fn plan_ms(fixture: &Fixture) -> u64 {
    fixture.get("paris", "/v1/fence/status").json()["resources"][0]["plan"]["within_ms"].as_u64().unwrap()
}

#[test]
fn one_reload_changes_plan_and_acquire_after_in_either_direction() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    assert_eq!(fixture.grant("paris")["event"], "done");
    let token = fixture.wait_until_held("paris");
    assert_eq!(
        fixture.reload_host("paris"),
        (Some(0), "sitegated: unchanged\nsitegate-fenced: unchanged\n".to_owned())
    );

    fixture.write_fenced("paris", "4s");
    let (code, printed) = fixture.reload_host("paris");
    assert!(
        code == Some(5)
            && printed.contains("sitegate-fenced: refused")
            && printed.contains("raise acquire-after"),
        "{printed}"
    );
    assert_eq!(plan_ms(&fixture), 900);

    fixture.write_acquire_after("6s");
    let expected = "sitegated: reloaded\n  recovery-wait: 7s -> 12s\n  ticket.db.acquire-after: 1500ms -> 6s\n\
                    sitegate-fenced: reloaded\n  \
                    resource.db.fence: command 500ms (worst case 900ms) -> command 4s (worst case 4400ms)\n";
    assert_eq!(fixture.reload_host("paris"), (Some(0), expected.to_owned()));
    assert_eq!((plan_ms(&fixture), fixture.ticket("paris")["acquire_after_ms"].as_u64()), (4400, Some(6000)));

    fixture.write_fenced("paris", "500ms");
    fixture.write_acquire_after("2s");
    assert_eq!((fixture.reload_host("paris").0, plan_ms(&fixture)), (Some(0), 900));
    wait_for("the shorter acquire-after", || {
        (fixture.ticket("paris")["acquire_after_ms"] == 2000).then_some(())
    });
    assert_eq!(fixture.wait_until_held("paris"), token);
    let (code, printed) = fixture.reload_host(SITES[2]);
    assert!(code == Some(0) && printed.contains("sitegate-fenced: not running"), "{printed}");
}

#[test]
fn a_reload_does_not_wait_for_leases_when_only_a_fence_can_help() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    assert_eq!(fixture.grant("paris")["event"], "done");
    fixture.wait_until_held("paris");
    let file = fixture.of("paris", "fenced.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(file, text.replace("start = { command = [", "start = { command = [\"/usr/bin/env\", "))
        .unwrap();
    let (code, printed) = fixture.reload_host("paris");
    assert!(code == Some(4) && printed.contains("revoke it and grant it again"), "{printed}");
    assert!(!printed.contains("acquire-after"), "{printed}");
}

#[test]
fn reload_refuses_errors_of_check_and_quotes_no_command() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    let refused = |cause: &str| {
        let (code, printed) = fixture.reload_host("paris");
        assert!(
            code == Some(5) && printed.contains("sitegated: refused") && printed.contains(cause),
            "{printed}"
        );
        let (status, checked) = fixture.run("paris", &["check"]);
        assert!(!status.success() && checked.contains(cause), "{checked}");
        assert!(!(printed + &fixture.log("paris")).contains("hunter2"));
    };
    fixture.write_tickets("[ticket-defaults]\nacquire-after = \"2s\"\n[ticket.db]\n[ticket.web]\n");
    refused("has no [resource.web]");
    fixture.write_acquire_after("2s");
    std::fs::write(fixture.of("paris", "fenced.toml"), "[resource.db]\nfense = [\"hunter2\"]\n").unwrap();
    refused("unknown key `fense`");
}

#[test]
fn start_reports_errors_that_a_reload_would_refuse() {
    let (fixture, _fence_daemons, mut sites) = started(&["paris"]);
    let problems = || fixture.get("paris", "/v1/status").json()["problems"].to_string();
    sites.remove(0).kill();
    fixture.write_tickets("[ticket-defaults]\nacquire-after = \"2s\"\n[ticket.db]\n[ticket.web]\n");
    let _paris = fixture.start("paris");
    fixture.wait_until_voting("paris");
    wait_for("the problem", || problems().contains("config-error").then_some(()));
    fixture.write_acquire_after("2s");
    assert_eq!(fixture.reload("paris").status, 200);
    wait_for("its end", || (!problems().contains("config-error")).then_some(()));
}

#[test]
fn reloads_do_not_hide_a_failing_check() {
    let (fixture, _fence_daemons, _sites) = started(&["paris"]);
    assert_eq!(fixture.grant("paris")["event"], "done");
    fixture.wait_until_running("paris");
    let check = "check = { command = [\"/bin/false\"], within = \"1s\", every = \"1s\" }";
    fixture.write_member("paris", check);
    wait_for("the third failure", || {
        assert_eq!(fixture.reload("paris").status, 200);
        fixture.log("paris").contains("in_a_row=3").then_some(())
    });
}
