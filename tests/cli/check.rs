//! The output of `sitegate check` for valid and for doubtful configurations.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use sitegate_check::{Checked, check, check_on_host};
use sitegate_fence::backends::registry;
use sitegate_setup::pki::FormationCertificates;
use tempfile::TempDir;

const FORMATION: &str = concat!(
    include_str!("../../crates/members/member/tests/acme.toml"),
    r#"
[ticket.db]
acquire-after = "45s"

[ticket.ledger]
acquire-after = "5s"
takeover = "confirmed"
"#
);

const MEMBER: &str = r#"name = "paris"
[tls]
ca = "pki/paris/ca.pem"
cert = "pki/paris/paris.pem"
key = "pki/paris/paris.key"
[ticket.db]
before-acquire = { command = ["/bin/sh", "-c", "exit 0"] }
"#;

const FENCED: &str = r#"[resource.db]
fence = [
  { driver = "command", command = ["/bin/sh", "-c", "exit 0"], within = "8s" },
  { driver = "reboot", within = "5s" },
]
[resource.ledger]
fence = [{ driver = "reboot", within = "5s" }]
"#;

/// A directory with these files, and certificates for all members.
fn host(files: &[(&str, &str)]) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        fs::write(directory.path().join(name), text).unwrap();
    }
    let members = ["paris", "lyon", "tiebreak"].map(|name| name.parse().unwrap()).to_vec();
    let certificates = FormationCertificates::new("acme".parse().unwrap(), members, vec![]);
    certificates.make(&directory.path().join("pki")).unwrap();
    directory
}

fn checked(files: &[(&str, &str)]) -> Checked {
    check(host(files).path()).unwrap()
}

#[test]
fn both_daemons_must_name_the_same_fence_socket() {
    let fenced = format!("runtime-dir = \"real/fenced\"\n{FENCED}");
    for (line, is_other) in [
        ("", true),
        ("fence-socket = \"real/fenced.sock\"", true),
        ("fence-socket = \"real/fenced/fenced.sock\"", false),
        ("fence-socket = \"./link/fenced/fenced.sock\"", false),
    ] {
        let member = format!("{line}\n{MEMBER}");
        let host = host(&[("formation.toml", FORMATION), ("member.toml", &member), ("fenced.toml", &fenced)]);
        fs::create_dir(host.path().join("real")).unwrap();
        std::os::unix::fs::symlink("real", host.path().join("link")).unwrap();
        let problems = check_on_host(host.path(), &registry(), |_, _| {}).unwrap().problems;
        assert_eq!(problems.iter().any(|it| it.contains("`fence-socket`")), is_other, "{line}: {problems:?}");
    }
}

#[test]
fn shows_the_numbers() {
    let all = [("formation.toml", FORMATION), ("member.toml", MEMBER), ("fenced.toml", FENCED)];
    let checked = checked(&all);
    assert!(checked.is_good(), "{checked}");
    let shown = checked.to_string();
    let digest = &checked.digest[..12];
    assert_eq!(shown.replace(digest, "DIGEST"), include_str!("check.txt"));
    let json = serde_json::to_value(&checked).unwrap();
    assert_eq!(json["tickets"][0]["fencing"]["plan_ms"], 14_500);
    assert_eq!(json["tickets"][0]["fencing"]["acquire_after_min_ms"], 14_700);
    assert_eq!(json["tickets"][1]["failover_ms"], serde_json::Value::Null);
}

#[test]
fn a_plan_that_outlasts_acquire_after_is_a_problem() {
    let short = FORMATION.replace("\"45s\"", "\"10s\"");
    let checked = checked(&[("formation.toml", &short), ("member.toml", MEMBER), ("fenced.toml", FENCED)]);
    assert!(!checked.is_good());
    assert_eq!(
        checked.problems,
        [
            "ticket db: fencing may take 14.6s (14.5s plan + 100ms margin), longer than acquire-after·(1−drift) = 9.99s; raise \
          acquire-after to 14.7s or more, or shorten the plan"
        ]
    );
}

#[test]
fn a_ticket_without_a_plan_is_a_problem_and_a_plan_without_a_ticket_a_warning() {
    let other = FENCED.replace("[resource.db]", "[resource.web]");
    let checked = checked(&[("formation.toml", FORMATION), ("member.toml", MEMBER), ("fenced.toml", &other)]);
    assert_eq!(
        checked.problems,
        [
            "ticket db: fenced.toml has no [resource.db], so this site cannot fence the ticket and will never acquire it"
        ]
    );
    assert!(
        checked
            .warnings
            .contains(&"[resource.web] in fenced.toml matches no ticket of the formation".to_owned())
    );
}

#[test]
fn a_formation_file_alone_can_be_checked() {
    let checked = checked(&[("formation.toml", FORMATION)]);
    assert!(checked.is_good());
    assert_eq!((checked.me.as_deref(), checked.warnings.len()), (None, 0));
}

#[test]
fn file_missing_on_this_host_is_a_warning() {
    let member = MEMBER.replace("/bin/sh", "/nonexistent/ready").replace("paris.key", "none.key");
    let directory = host(&[("formation.toml", FORMATION), ("member.toml", &member)]);
    let checked = check(directory.path()).unwrap();
    let warnings = checked.warnings.join("\n").replace(&directory.path().display().to_string(), "DIR");
    assert!(warnings.starts_with("no fenced.toml found: cannot check that acquire-after"), "{warnings}");
    assert!(warnings.contains("ticket db: ") && warnings.contains("/nonexistent/ready"), "{warnings}");
    assert!(warnings.contains("DIR/pki/paris/none.key: cannot be read"), "{warnings}");
}

#[test]
fn a_certificate_that_the_daemon_would_refuse_is_a_problem() {
    let member = MEMBER.replace("pki/paris/paris", "pki/lyon/lyon");
    let checked =
        checked(&[("formation.toml", FORMATION), ("member.toml", &member), ("fenced.toml", FENCED)]);
    let printed = checked.problems.join("\n");
    assert!(
        printed.contains("this is the certificate of") && printed.contains("but this host is"),
        "{printed}"
    );
}

#[test]
fn two_members_and_one_site_are_warned_about() {
    let tiebreak =
        FORMATION.find("[[member]]\nid = 2").unwrap()..FORMATION.find("[[member]]\nid = 3").unwrap();
    let mut two = FORMATION.to_owned();
    two.replace_range(tiebreak, "");
    let warnings = checked(&[("formation.toml", &two)]).warnings.join("\n");
    assert!(warnings.contains("with 2 members, quorum needs both"), "{warnings}");
    assert!(warnings.contains("there is only one site"), "{warnings}");
}

#[test]
fn one_arbitrator_is_enough_for_a_site_of_several_nodes() {
    let resource = |name: &str| {
        let level = format!("{{ driver = \"pacemaker\", ticket = \"{name}\", within = \"8s\" }}");
        format!("[resource.{name}]\nfence = [{level}, {{ driver = \"reboot\" }}]\n")
    };
    let nodes = "[pacemaker]\nnodes = [\"a\", \"b\"]\n";
    let fenced = format!("{nodes}{}{}", resource("db"), resource("ledger"));
    let files = [("formation.toml", FORMATION), ("member.toml", MEMBER), ("fenced.toml", &fenced)];
    let checked = checked(&files);
    assert!(checked.warnings.iter().all(|warning| !warning.contains("arbitrator")), "{checked}");
}

#[test]
fn errors_of_all_files_come_at_once() {
    let files = [
        ("formation.toml", FORMATION.replace("id = 3", "id = 2")),
        ("member.toml", MEMBER.replace("\"paris\"", "\"rome\"")),
        ("fenced.toml", FENCED.replace("8s", "8 sek")),
    ];
    let directory = host(&files.each_ref().map(|(name, text)| (*name, text.as_str())));
    let error = check(directory.path()).unwrap_err();
    let found: Vec<_> =
        error.diagnostics().iter().map(|one| one.file().file_name().unwrap().to_str().unwrap()).collect();
    // member.toml cannot be checked against an invalid formation.
    assert_eq!(found, ["fenced.toml", "formation.toml"]);
}

#[test]
fn the_shipped_examples_fit_together() {
    let checked = check(std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/conf"))).unwrap();
    assert!(checked.is_good(), "{checked}");
}

/// With or without systemd on this machine, `check` reports either the unknown unit or that systemd cannot be
/// asked.
#[test]
fn asks_systemd_about_the_units_that_a_ticket_gates() {
    const UNIT: &str = "sitegate-test-no-such-unit.service";
    let level = format!("{{ driver = \"systemd\", unit = \"{UNIT}\", within = \"8s\" }}");
    let fenced = FENCED.replacen("fence = [", &format!("fence = [\n  {level},"), 1);
    let formation = FORMATION.replace("45s", "60s");
    let host = host(&[("formation.toml", &formation), ("member.toml", MEMBER), ("fenced.toml", &fenced)]);
    let checked = check_on_host(host.path(), &registry(), |_, _| {}).unwrap();
    assert!(checked.is_good(), "{checked}");
    let told =
        |warning: &String| warning.contains(UNIT) || warning.contains("systemd units were not checked");
    assert!(checked.warnings.iter().any(told), "{checked}");
}

#[test]
fn a_site_needs_no_plan_for_a_ticket_that_excludes_it() {
    let formation = format!("{FORMATION}[ticket.web]\nacquire-after = \"45s\"\nnever = \"paris\"\n");
    let checked =
        checked(&[("formation.toml", &formation), ("member.toml", MEMBER), ("fenced.toml", FENCED)]);
    assert!(checked.is_good(), "{checked}");
}

#[test]
fn other_spellings_mean_the_same() {
    let respelt = FORMATION
        .replace("\"45s\"", "\"0.75 min\"")
        .replace("[\"lyon.example.net\"]", "\"lyon.example.net\"");
    assert!(respelt.contains("address = \"lyon"));
    let from_windows = format!("\u{feff}{}", respelt.replace('\n', "\r\n"));
    assert_eq!(checked(&[("formation.toml", &from_windows)]), checked(&[("formation.toml", FORMATION)]));
}

#[test]
fn the_defaults_of_booth_are_pointed_out() {
    let checked = checked(&[("formation.toml", &FORMATION.replace("ticket.db", "ticket.__defaults__"))]);
    assert!(checked.warnings[0].contains("[ticket-defaults]"), "{checked}");
}

#[test]
fn file_is_checked_together_with_its_neighbours() {
    let short = FORMATION.replace("45s", "10s");
    let slow = FENCED.replace("8s", "80s");
    let files = [("formation.toml", FORMATION), ("member.toml", MEMBER), ("fenced.toml", FENCED)];
    let host = host(&[&files[..], &[("short.toml", &short), ("slow.new", &slow)]].concat());
    for (name, _) in files {
        assert_eq!(check(&host.path().join(name)), check(host.path()), "{name}");
    }
    for draft in ["short.toml", "slow.new"] {
        let checked = check(&host.path().join(draft)).unwrap();
        assert!(checked.problems[0].contains("raise acquire-after"), "{checked}");
    }
}

/// The watchdog resets the machine only once the plan has overrun, however few tickets there are.
#[test]
fn the_watchdog_counts_towards_the_plan() {
    let fenced = format!("{FENCED}[watchdog]\ntimeout = \"40s\"\n");
    let checked =
        checked(&[("formation.toml", FORMATION), ("member.toml", MEMBER), ("fenced.toml", &fenced)]);
    assert_eq!(checked.tickets[0].fencing.as_ref().unwrap().plan_ms, 14_500 + 41_000);
    assert!(checked.problems[0].contains("watchdog"), "{checked}");
}

#[test]
fn unusable_file_is_an_error_only_on_its_own_host() {
    let fenced =
        FENCED.replace("/bin/sh", "/nonexistent/stop") + "[watchdog]\ndevice = \"none\"\ntimeout = \"2s\"\n";
    let host = host(&[("formation.toml", FORMATION), ("member.toml", MEMBER), ("fenced.toml", &fenced)]);
    let key = host.path().join("pki/paris/paris.key");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    let problems = check_on_host(host.path(), &registry(), |_, _| {}).unwrap().problems.join("\n");
    for part in ["mode 0644", "/nonexistent/stop does not exist", "[watchdog]"] {
        assert!(problems.contains(part), "{part}: {problems}");
    }
    fs::remove_file(key).unwrap();
    assert!(check_on_host(host.path(), &registry(), |_, _| {}).unwrap().is_good());
}

mod slow {
    use super::*;

    /// Each full 1024 tickets add one commit of 50 ms to the delay between two ranks.
    #[test]
    fn check_and_simulate_report_the_same_failover_bound_for_many_tickets() {
        for (tickets, bound_ms) in [(1023, 106_285), (1024, 106_335), (2048, 106_385)] {
            let mut formation = FORMATION.to_owned();
            formation.extend((2..tickets).map(|n| format!("[ticket.t{n}]\nacquire-after = \"45s\"\n")));
            let directory = host(&[("formation.toml", &formation)]);
            let checked = check(directory.path()).unwrap();
            let db = &checked.tickets[0];
            assert_eq!((db.failover_ms, db.failover_last_ms), (Some(105_685), Some(bound_ms)), "{tickets}");

            let simulated = Command::new(env!("CARGO_BIN_EXE_sitegate"))
                .args(["simulate", "--json", "--seconds", "100"])
                .arg(directory.path().join("formation.toml"))
                .output()
                .unwrap();
            let forecast: serde_json::Value = serde_json::from_slice(&simulated.stdout).unwrap();
            let forecast_ms = forecast["tickets"][0]["bound_ms"].as_f64().unwrap();
            assert_eq!(format!("{forecast_ms:.0}"), bound_ms.to_string(), "{tickets}");
        }
    }
}
