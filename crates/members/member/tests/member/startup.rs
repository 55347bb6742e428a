//! The errors that keep a daemon from starting. docs/operations.md has the remedies.

use std::process::ExitStatus;

use crate::support::formation::{Formation, MemberFiles, command};
use crate::support::wait_for;

const FAILED: i32 = 1;
const WRONG_CONFIGURATION: i32 = 2;
const NO_STORE: i32 = 3;

fn paris() -> (Formation, MemberFiles) {
    let formation = Formation::new();
    let paris = formation.members[0].clone();
    (formation, paris)
}

/// Asserts the exit code, and that the output contains all `parts`.
fn printed((status, printed): (ExitStatus, String), code: i32, parts: &[&str]) {
    assert_eq!(status.code(), Some(code), "{printed}");
    for part in parts {
        assert!(printed.contains(part), "{part:?} is not in\n{printed}");
    }
}

#[test]
fn daemon_does_not_start_without_a_store() {
    let (_formation, paris) = paris();
    printed(
        paris.run(&[]),
        NO_STORE,
        &["error: there is no store in", "hint: run `sitegate init` on a new site"],
    );
    assert!(!paris.state_dir().join("store.redb").exists(), "a daemon makes no store");
}

#[test]
fn init_twice_succeeds_and_changes_nothing() {
    let (_formation, paris) = paris();
    assert!(paris.run(&["init"]).0.success());
    let before = std::fs::read(paris.state_dir().join("store.redb")).unwrap();
    assert!(paris.run(&["init"]).0.success());
    assert_eq!(std::fs::read(paris.state_dir().join("store.redb")).unwrap(), before);
}

#[test]
fn a_store_of_another_member_or_formation_is_refused() {
    let (formation, paris) = paris();
    let lyon = &formation.members[1];
    assert!(lyon.run(&["init"]).0.success());
    std::fs::rename(lyon.state_dir(), paris.state_dir()).unwrap();
    let parts = [
        "belongs to member lyon of formation acme, but this is member paris of formation acme",
        "hint: check",
    ];
    printed(paris.run(&[]), NO_STORE, &parts);
    printed(paris.run(&["init"]), NO_STORE, &["already has a store"]);
}

#[test]
fn a_corrupt_store_is_never_a_first_boot() {
    let (_formation, paris) = paris();
    assert!(paris.run(&["init"]).0.success());
    std::fs::write(paris.state_dir().join("store.redb"), "not a store").unwrap();
    printed(paris.run(&[]), NO_STORE, &["is corrupt", "hint: do not restore an old copy"]);
    printed(paris.run(&["init"]), NO_STORE, &["already has a store"]);
}

#[test]
fn unusable_state_directory_is_reported() {
    let (_formation, paris) = paris();
    // Put a file in the place of the state directory.
    std::fs::write(paris.state_dir(), "").unwrap();
    printed(paris.run(&["init"]), NO_STORE, &["cannot create the directory", "state", "hint:"]);
    printed(
        paris.run(&[]),
        FAILED,
        &["cannot open the store", "Not a directory", "hint: the state directory must exist"],
    );
}

#[test]
fn read_only_state_directory_is_reported() {
    use std::os::unix::fs::PermissionsExt;
    let (_formation, paris) = paris();
    assert!(paris.run(&["init"]).0.success());
    let mode =
        |mode| std::fs::set_permissions(paris.state_dir(), std::fs::Permissions::from_mode(mode)).unwrap();
    std::fs::remove_file(paris.state_dir().join("lock")).unwrap();
    mode(0o500);
    printed(paris.run(&[]), FAILED, &["cannot open", "lock", "Permission denied", "hint:"]);
    mode(0o700);
}

#[test]
fn second_daemon_names_the_first() {
    let (_formation, paris) = paris();
    assert!(paris.run(&["init"]).0.success());
    let first = paris.start();
    wait_for("the first to serve", || paris.api().try_get("/v1/status"));
    let holder = format!("is locked by process {}", first.pid());
    printed(paris.run(&[]), FAILED, &[&holder, "hint: only one daemon can use a state directory"]);
    // The first daemon keeps running.
    assert_eq!(first.get("/v1/status").json()["standing"], "unborn");
    assert_eq!(first.get("/healthz").status, 503);
}

#[test]
fn occupied_port_is_reported() {
    let (_formation, paris) = paris();
    assert!(paris.run(&["init"]).0.success());
    let _taken = std::net::TcpListener::bind(("127.0.0.1", paris.port)).unwrap();
    printed(paris.run(&[]), FAILED, &["cannot listen on 127.0.0.1", "Address already in use", "hint:"]);
}

#[test]
fn wrong_program_for_a_role_names_the_right_one() {
    let (formation, paris) = paris();
    let arbitrator = MemberFiles { role: "arbitrator", ..paris };
    let parts = [
        "paris is a site in formation.toml, but test-daemon is for arbitrators",
        "hint: run sitegated on sites",
    ];
    printed(arbitrator.run(&["check"]), WRONG_CONFIGURATION, &parts);
    assert!(formation.members[2].run(&["check"]).0.success());
}

#[test]
fn invalid_arguments_and_files_are_reported_with_a_hint() {
    let (formation, paris) = paris();
    printed(paris.run(&["start"]), WRONG_CONFIGURATION, &["error: invalid value 'start'", "try '--help'"]);
    let formation_file = paris.directory.join("formation.toml");
    let sound = std::fs::read_to_string(&formation_file).unwrap();
    for (what, with, cause) in [
        ("id = 2", "id = 1", "id 1 is already used by `paris`"),
        ("name = \"lyon\"", "name = \"paris\"", "the name `paris` is already used"),
        ("heartbeat = ", "heartbeet = ", "heartbeet"),
        ("expire = \"2s\"", "expire = \"200ms\"", "expire is too short"),
    ] {
        std::fs::write(&formation_file, sound.replace(what, with)).unwrap();
        printed(paris.run(&[]), WRONG_CONFIGURATION, &["formation.toml:", cause, "hint:"]);
    }
    std::fs::remove_file(&formation_file).unwrap();
    printed(paris.run(&[]), WRONG_CONFIGURATION, &["formation.toml"]);
    drop(formation);
    let nowhere = command("site", &["--config", "/nonexistent"]).output().unwrap();
    printed(
        (nowhere.status, String::from_utf8_lossy(&nowhere.stderr).into_owned()),
        WRONG_CONFIGURATION,
        &["/nonexistent"],
    );
}
