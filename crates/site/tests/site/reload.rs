//! `sitegate reload` against all daemons of a host.

use sitegate_test_support::wait::wait_for;

use crate::ground::{Ground, SITES};
use crate::started;

fn write_acquire_after(ground: &Ground, after: &str) {
    ground.write_tickets(&format!(
        "[ticket.db]\nexpire = \"5s\"\nacquire-after = \"{after}\"\norder = [\"paris\", \"lyon\"]\n"
    ));
}

fn plan_ms(ground: &Ground) -> u64 {
    ground.get("paris", "/v1/fence/status").json()["resources"][0]["plan"]["within_ms"].as_u64().unwrap()
}

#[test]
fn one_reload_changes_plan_and_acquire_after_in_either_direction() {
    let (ground, _fence_daemons, _sites) = started(&["paris"]);
    assert_eq!(ground.grant("paris")["event"], "done");
    let token = ground.wait_until_held("paris");
    assert_eq!(
        ground.reload_host("paris"),
        (Some(0), "sitegated: unchanged\nsitegate-fenced: unchanged\n".to_owned())
    );

    ground.write_fenced("paris", "4s");
    let (code, said) = ground.reload_host("paris");
    assert!(
        code == Some(5) && said.contains("sitegate-fenced: refused") && said.contains("raise acquire-after"),
        "{said}"
    );
    assert_eq!(plan_ms(&ground), 900);

    write_acquire_after(&ground, "6s");
    let expected = "sitegated: reloaded\n  recovery-wait: 7s -> 12s\n  ticket.db.acquire-after: 1500ms -> 6s\n\
                    sitegate-fenced: reloaded\n  \
                    resource.db.fence: command 500ms (worst case 900ms) -> command 4s (worst case 4400ms)\n";
    assert_eq!(ground.reload_host("paris"), (Some(0), expected.to_owned()));
    assert_eq!((plan_ms(&ground), ground.ticket("paris")["acquire_after_ms"].as_u64()), (4400, Some(6000)));

    ground.write_fenced("paris", "500ms");
    write_acquire_after(&ground, "2s");
    assert_eq!((ground.reload_host("paris").0, plan_ms(&ground)), (Some(0), 900));
    wait_for("the shorter acquire-after", || {
        (ground.ticket("paris")["acquire_after_ms"] == 2000).then_some(())
    });
    assert_eq!(ground.wait_until_held("paris"), token);
    let (code, said) = ground.reload_host(SITES[2]);
    assert!(code == Some(0) && said.contains("sitegate-fenced: not running"), "{said}");
}

#[test]
fn a_node_without_sitegated_reloads_its_deputy_and_fence_daemon() {
    let ground = Ground::new();
    assert_eq!(ground.reload_host("paris").0, Some(3));
    let (_fenced, deputy) = (ground.start_fenced("paris"), ground.start_deputy("paris"));
    ground.wait_for_log("paris", &["fenced.toml has no `nodes`"]);
    ground.write_fenced("paris", "400ms");
    write_acquire_after(&ground, "2s");
    let (code, said) = ground.reload_host("paris");
    assert_eq!(code, Some(0), "{said}");
    for part in [
        "sitegated: not running",
        "-> command 400ms",
        "sitegate-deputy: reloaded\n  recovery-wait: 7s -> 8s\n  ticket.db.acquire-after: 1500ms -> 2s",
    ] {
        assert!(said.contains(part), "{part:?} is not in\n{said}");
    }
    write_acquire_after(&ground, "3s");
    deputy.hang_up();
    ground.wait_for_log("paris", &["reloaded", "2s -> 3s"]);
}

#[test]
fn a_reload_refuses_what_check_refuses_and_quotes_no_command() {
    let (ground, _fence_daemons, _sites) = started(&["paris"]);
    let refused = |cause: &str| {
        let (code, said) = ground.reload_host("paris");
        assert!(code == Some(5) && said.contains("sitegated: refused") && said.contains(cause), "{said}");
        let (status, checked) = ground.run("paris", &["check"]);
        assert!(!status.success() && checked.contains(cause), "{checked}");
        assert!(!(said + &ground.log("paris")).contains("hunter2"));
    };
    ground.write_tickets("[ticket-defaults]\nacquire-after = \"2s\"\n[ticket.db]\n[ticket.web]\n");
    refused("has no [resource.web]");
    write_acquire_after(&ground, "2s");
    std::fs::write(ground.of("paris", "fenced.toml"), "[resource.db]\nfense = [\"hunter2\"]\n").unwrap();
    refused("unknown key `fense`");
}
