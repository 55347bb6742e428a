//! The daemons of one host, without the other members.

use std::fs;

use crate::fixture::Fixture;

#[test]
fn too_little_time_to_fence_is_an_error_with_numbers() {
    let fixture = Fixture::new();
    let (status, printed) = fixture.run("paris", &["check"]);
    assert!(status.success(), "{printed}");
    fixture.write_fenced("paris", "30s");
    let (status, printed) = fixture.run("paris", &["check"]);
    assert_eq!(status.code(), Some(2), "{printed}");
    let parts = ["ticket db: fencing may take", "raise acquire-after to"];
    assert!(parts.iter().all(|part| printed.contains(part)), "{printed}");
    // The member starts anyway, because the formation needs its vote.
    let _paris = fixture.start("paris");
    fixture.wait_for_log("paris", &parts);
    // An unreadable file cannot be checked, and the log reports that.
    fs::remove_file(fixture.of("paris", "fenced.toml")).unwrap();
    let (status, printed) = fixture.run("paris", &["check"]);
    assert!(status.success() && printed.contains("skipped the check"), "{printed}");
}

/// Such a deputy would keep no deadline, which would go unnoticed until the seat died.
#[test]
fn deputy_without_a_cluster_reports_it() {
    let fixture = Fixture::new();
    let _fenced = fixture.start_fenced("paris");
    let _deputy = fixture.start_deputy("paris");
    fixture.wait_for_log("paris", &["WARN", "fenced.toml has no `nodes` in [pacemaker]"]);
}

#[test]
fn files_of_a_later_version_are_refused_with_that_reason() {
    let fixture = Fixture::new();
    let assert_refused = |reason: &str| {
        let (status, printed) = fixture.run("paris", &[]);
        assert!(!status.success() && printed.contains(reason) && !printed.contains("corrupt"), "{printed}");
    };
    fs::write(fixture.of("paris", "state/members"), "sitegate formation 2\n").unwrap();
    assert_refused("a later version of sitegate wrote it in format 2");
    let store = fixture.of("paris", "state/store.redb");
    let later = b"sitegate store\n\x07 and anything at all";
    fs::write(&store, later).unwrap();
    assert_refused("has format 7, but this version reads formats up to 6");
    assert_eq!(fs::read(store).unwrap(), later);
}

#[test]
fn a_node_without_sitegated_reloads_its_deputy_and_fence_daemon() {
    let fixture = Fixture::new();
    assert_eq!(fixture.reload_host("paris").0, Some(3));
    let _fenced = fixture.start_fenced("paris");
    let deputy = fixture.start_deputy("paris");
    fixture.wait_for_log("paris", &["fenced.toml has no `nodes`"]);
    fixture.write_fenced("paris", "400ms");
    fixture.write_acquire_after("2s");
    let (code, printed) = fixture.reload_host("paris");
    assert_eq!(code, Some(0), "{printed}");
    for part in [
        "sitegated: not running",
        "-> command 400ms",
        "sitegate-deputy: reloaded\n  recovery-wait: 7s -> 8s\n  ticket.db.acquire-after: 1500ms -> 2s",
    ] {
        assert!(printed.contains(part), "{part:?} is not in\n{printed}");
    }
    fixture.write_acquire_after("3s");
    deputy.hang_up();
    fixture.wait_for_log("paris", &["reloaded", "2s -> 3s"]);
}
