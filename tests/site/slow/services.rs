//! The fence daemon's findings, reported as problems of the site.

use std::fs;

use rustix::process::Signal;
use sitegate_test_support::wait::wait_for;

use super::started;
use super::tickets::wait_for_warning;
use crate::fixture::{Fixture, Process, SITES};

/// Starts the fence daemon of paris, whose service is down while the file `dead` exists.
fn monitored(fixture: &Fixture, keys: &str) -> Process {
    let dead = fixture.of("paris", "dead");
    let status = format!("[ $SITEGATE_TOKEN != 0 ] && [ ! -e {} ] || exit 3", dead.display());
    let status = fixture.script("paris", "status", &status);
    fixture.write_fenced("paris", "500ms");
    let path = fixture.of("paris", "fenced.toml");
    let text = fs::read_to_string(&path).unwrap();
    let status = format!("status = {{ command = [\"{status}\"], within = \"60s\" }}");
    fs::write(path, format!("monitor-every = \"100ms\"\n{text}{status}\n{keys}\n")).unwrap();
    fixture.start_fenced("paris")
}

fn wait_until_gone(fixture: &Fixture, words: &str) {
    wait_for("the problem to end", || {
        (!fixture.get("paris", "/v1/status").body.contains(words)).then_some(())
    });
}

#[test]
fn a_fence_daemon_that_hangs_is_a_problem_even_without_tickets() {
    const HANGS: &str = "sitegate-fenced does not answer at paris";
    let (fixture, fence_daemons, _sites) = started(&["paris"]);
    fence_daemons[0].signal(Signal::STOP);
    wait_for_warning(&fixture, "paris", HANGS);
    fence_daemons[0].signal(Signal::CONT);
    wait_until_gone(&fixture, HANGS);
}

#[test]
fn a_dead_service_is_a_problem_and_moves_its_ticket_only_with_failover_after() {
    const DOWN: &str = "paris holds db, but its service is down";
    let (fixture, _lyon, mut sites) = started(&["lyon"]);
    let fenced = monitored(&fixture, "");
    wait_for("the fence daemon", || {
        (fixture.get("paris", "/v1/status").json()["fence"] == "up").then_some(())
    });
    assert_eq!(fixture.grant("paris")["event"], "done");
    let token = fixture.wait_until_held("paris");
    fs::write(fixture.of("paris", "dead"), "").unwrap();
    for site in SITES {
        wait_for_warning(&fixture, site, DOWN);
    }
    wait_for("lyon to show the service as down", || {
        (fixture.ticket("lyon")["service"] == "down").then_some(())
    });

    assert!(sites.remove(0).stop().success());
    let _paris = fixture.start("paris");
    fixture.wait_until_voting("paris");
    wait_for_warning(&fixture, "paris", DOWN);
    fs::remove_file(fixture.of("paris", "dead")).unwrap();
    wait_until_gone(&fixture, DOWN);
    assert_eq!(fixture.wait_until_held("paris"), token);

    fenced.kill();
    let _fenced = monitored(&fixture, "failover-after = \"200ms\"");
    fs::write(fixture.of("paris", "dead"), "").unwrap();
    assert!(fixture.wait_until_held("lyon") > token);
    let history = fixture.get("paris", "/v1/history?ticket=db").body;
    assert!(history.contains("status exited with code 3"), "{history}");
    wait_until_gone(&fixture, DOWN);
}
