//! Problems, reports and forecasts of real members.

use sitegate_api::ProblemId;

#[test]
fn every_problem_has_its_runbook() {
    let page = include_str!("../../../../../docs/runbooks.md");
    // Only members before 0.2.0 raise the one that is left out.
    for id in ProblemId::KNOWN.iter().filter(|id| **id != ProblemId::ConfigFileOutdated.as_str()) {
        let (_, section) =
            page.split_once(&format!("\n### {id}\n")).unwrap_or_else(|| panic!("no section {id}"));
        let section = section.split("\n##").next().unwrap();
        for part in ["**Meaning:**", "**Impact:**", "**Diagnosis:**", "**Mitigation:**"] {
            assert!(section.contains(part), "{id} lacks {part}");
        }
    }
}

mod slow {
    use std::fs::{Permissions, set_permissions};
    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::fs::PermissionsExt;

    use serde_json::{Value, json};
    use sitegate_api::{Problem, ProblemId, Problems, Severity};
    use sitegate_test_support::wait::PATIENCE;

    use crate::support::formation::{Daemon, Formation};
    use crate::support::{http, wait_for};

    fn problem(daemon: &Daemon, id: &ProblemId) -> Option<Problem> {
        let answer: Problems =
            serde_json::from_str(&daemon.files.api().try_get("/v1/problems")?.body).ok()?;
        answer.problems.into_iter().find(|problem| problem.id == *id)
    }

    fn appears(daemon: &Daemon, id: &ProblemId) -> Problem {
        wait_for(&format!("{id} at {}", daemon.files.name), || problem(daemon, id))
    }

    fn disappears(daemon: &Daemon, id: &ProblemId) {
        wait_for(&format!("the end of {id}"), || problem(daemon, id).is_none().then_some(()));
    }

    fn has_metric(daemon: &Daemon, line: &str) {
        wait_for(line, || {
            daemon.get("/metrics").body.lines().any(|have| have.starts_with(line)).then_some(())
        });
    }

    fn give(daemon: &Daemon, command: &Value) {
        let lines = daemon.give(command);
        assert_eq!(lines.last().unwrap()["event"], "done", "{lines:?}");
    }

    #[test]
    fn killed_holder_and_its_restart_are_problems_on_all_members() {
        let (formation, mut daemons) = Formation::new().with_long_leases().launch();
        give(&daemons[0], &json!({ "command": "grant", "ticket": "db", "site": "paris" }));
        for daemon in &daemons {
            wait_for("a healthy status", || {
                let status = daemon.get("/v1/status").json();
                let ticket = &status["tickets"][0];
                let report = &status["members"][0]["report"];
                let is_known = ticket["service"] == "running" && ticket["forecast"]["successor"] == "lyon";
                let is_reported =
                    report["links"][1]["round_trip_ms"].is_number() && report["clock_ahead_ms"].is_number();
                (is_known && is_reported && status["problems"] == json!([])).then_some(())
            });
        }
        daemons.remove(0).kill();
        let seen = [0, 1].map(|index| appears(&daemons[index], &ProblemId::HolderUnreachable));
        assert_eq!((seen[0].member.as_deref(), &seen[0].severity), (Some("paris"), &Severity::Critical));
        assert_eq!(seen[0].runbook, "docs/runbooks.md#holder-unreachable");
        has_metric(&daemons[1], "sitegate_problem{id=\"quorum-at-risk\",severity=\"warning\"} 1");
        has_metric(&daemons[1], "sitegate_problem{id=\"granted-twice\",severity=\"critical\"} 0");
        has_metric(&daemons[1], "sitegate_failovers_total 1");
        has_metric(&daemons[1], "sitegate_round_trip_seconds_count{peer=\"lyon\"}");
        assert_eq!(daemons[1].get("/v1/status?state=attention").json()["tickets"][0]["ticket"], "db");

        let paris = formation.members[0].start();
        let restarted = [&paris, &daemons[1]].map(|daemon| appears(daemon, &ProblemId::MemberRestarted));
        assert_eq!(restarted[0], restarted[1]);
        disappears(&daemons[1], &ProblemId::MemberUnreachable);
        assert!(paris.stop().success());
        assert!(!formation.members[0].state_dir().join("running").exists(), "a clean stop is no crash");
    }

    #[test]
    fn a_standby_reaches_watchers_and_a_broken_disk_shows_at_an_idle_member() {
        let (formation, daemons) = Formation::new().with_long_leases().launch();
        give(&daemons[0], &json!({ "command": "grant", "ticket": "db", "site": "lyon" }));
        wait_for("the grant", || (daemons[2].ticket("db")["holder"] == "lyon").then_some(()));
        give(&daemons[0], &json!({ "command": "move", "ticket": "db", "site": "paris" }));
        has_metric(&daemons[2], "sitegate_moves_total 1");

        let mut watch = daemons[2].files.api().connect().unwrap();
        watch.set_read_timeout(Some(PATIENCE)).unwrap();
        watch.write_all(http::get("/v1/watch").as_bytes()).unwrap();
        let mut lines = BufReader::new(watch).lines().map(Result::unwrap);
        assert!(lines.any(|line| line.contains("\"successor\":\"lyon\"")));
        give(&daemons[0], &json!({ "command": "standby", "site": "lyon" }));
        assert!(lines.any(|line| line.contains("\"obstacle\":\"lyon is on standby\"")));
        let text = appears(&daemons[2], &ProblemId::NoFailoverTarget).text;
        assert!(text.ends_with("lyon is on standby"), "{text}");

        let probed = formation.members[2].state_dir().join("running");
        set_permissions(&probed, Permissions::from_mode(0o400)).unwrap();
        assert_eq!(appears(&daemons[0], &ProblemId::DiskFails).member.as_deref(), Some("tiebreak"));
        set_permissions(&probed, Permissions::from_mode(0o600)).unwrap();
        disappears(&daemons[0], &ProblemId::DiskFails);
    }
}
