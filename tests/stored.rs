//! The files that each release stored open with this version, whole. `tests/stored/RELEASE` holds what that
//! release's own programs wrote, with their last answers as `status.json` and `fence-status.json`. See
//! docs/dev/testing.md, "The release check".

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use sitegate_backend::leases;
use sitegate_config::Configuration;
use sitegate_fence::backends;
use sitegate_fence::backends::nodes::file::RollFiles;
use sitegate_fence::journal;
use sitegate_fence_client::status::{ResourceState, Status};
use sitegate_member::store::{self, Owner};
use sitegate_member::tls::MemberTls;
use sitegate_protocol::{
    Durable, Key, Record, Store as _, TicketName, Wanted, {self as protocol},
};
use tempfile::TempDir;

const MEMBERS: [&str; 3] = ["paris", "lyon", "tiebreak"];

/// A copy of one release's files, which a test may change.
struct Release(TempDir);

impl Release {
    fn all() -> Vec<Self> {
        let stored = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored")).unwrap();
        let copy_of = |release: PathBuf| {
            let directory = TempDir::with_prefix(release.file_name().unwrap()).unwrap();
            copy(&release, directory.path());
            Self(directory)
        };
        let all: Vec<Self> = stored.map(|entry| copy_of(entry.unwrap().path())).collect();
        assert!(all.len() >= 8, "a release is missing");
        all
    }

    /// The releases that have a file of this name. There must be at least one.
    fn with(name: &str) -> Vec<Self> {
        let with: Vec<Self> = Self::all().into_iter().filter(|release| release.path(name).exists()).collect();
        assert!(!with.is_empty(), "no release has {name}");
        with
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn answer<T: serde::de::DeserializeOwned>(&self, name: &str) -> T {
        serde_json::from_slice(&fs::read(self.path(name)).unwrap()).unwrap()
    }

    /// The output of a command, which must succeed.
    fn sitegate(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sitegate"));
        let output = command.args(arguments).current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{:?}: {arguments:?}: {output:?}", self.0);
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Copies a release's files with private modes, which Git does not keep.
fn copy(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let from = entry.path();
        let to = to.join(entry.file_name());
        if from.is_dir() {
            fs::create_dir(&to).unwrap();
            copy(&from, &to);
        } else {
            fs::copy(&from, &to).unwrap();
        }
        fs::set_permissions(&to, fs::Permissions::from_mode(if from.is_dir() { 0o700 } else { 0o600 }))
            .unwrap();
    }
}

fn value<'d>(durable: &'d Durable, key: &Key) -> Option<&'d protocol::Value> {
    durable.registers.get(key)?.accepted().map(|accepted| &accepted.value)
}

/// The fields of a ticket's status that come from the store.
fn stored_status(durable: &Durable, ticket: &TicketName) -> Value {
    let Some(protocol::Value::Ownership(ownership)) = value(durable, &Key::Ownership(ticket.clone())) else {
        panic!("{ticket} has no ownership")
    };
    let Some(protocol::Value::Intent(intent)) = value(durable, &Key::Intent(ticket.clone())) else {
        panic!("{ticket} has no desired state")
    };
    json!({
        "holder": ownership.held().map(|tenancy| MEMBERS[usize::from(tenancy.site.get()) - 1]),
        "token": ownership.token().0,
        "wanted": if intent.wanted == Wanted::Revoked { "revoked" } else { "managed" },
        "paused": intent.paused,
        "intent_version": intent.version,
        "intent_reason": intent.reason,
    })
}

#[test]
fn stores_match_the_releases_status_and_take_commits() {
    for release in Release::all() {
        let status: Value = release.answer("status.json");
        let owner = Owner::of(&Configuration::load(&release.path("paris")).unwrap());
        let open = || store::open(&release.path("paris/state"), &owner).unwrap();
        let mut loaded = open();
        let tickets = status["tickets"].as_array().unwrap();
        let leased: Vec<&Value> = tickets.iter().filter(|ticket| ticket["takeover"] != "manual").collect();
        assert_eq!(leased.len(), 4);
        for ticket in leased {
            let name = TicketName::new(ticket["ticket"].as_str().unwrap()).unwrap();
            for (field, stored) in stored_status(&loaded.durable, &name).as_object().unwrap() {
                assert_eq!(stored, &ticket[field], "{:?}: {field} of {name}", release.0);
            }
        }
        let keys = || loaded.durable.registers.keys();
        assert!(keys().any(|key| matches!(key, Key::Standby(_))));
        let has_manual = tickets.iter().any(|ticket| ticket["takeover"] == "manual");
        assert_eq!(keys().any(|key| matches!(key, Key::Claim(..))), has_manual);
        assert_eq!(json!(loaded.durable.own.incarnation.0), status["incarnation"]);

        let lsn = loaded.store.commit([Record::Touch].iter()).unwrap();
        drop(loaded.store);
        let again = open();
        assert!(again.lsn == lsn && again.durable == loaded.durable, "{:?}", release.0);
    }
}

#[test]
fn journals_are_whole_and_prove_that_no_leases_overlapped() {
    for release in Release::all() {
        let journals = ["paris/state/journal", "lyon/state/journal", "tiebreak/state/journal"];
        let report = release.sitegate(&[&["verify", "--json"], &journals[..]].concat());
        let report: Value = serde_json::from_str(&report).unwrap();
        assert_eq!(report["verdict"], "proven", "{report}");
        assert!(report["journals"].as_array().unwrap().iter().all(|journal| journal["chain"] == "whole"));
    }
}

#[test]
fn fence_state_and_leases_match_the_releases_status() {
    for release in Release::all() {
        let status: Status = release.answer("fence-status.json");
        let state = journal::load(&release.path("paris/fence-state")).unwrap();
        assert!(!state.missing && !state.torn && state.corrupt.is_none(), "{state:?}");
        let leases = leases::read(&release.path("paris/fence-run/leases"), &status.boot_id).unwrap();
        assert!(!leases.is_empty() && !state.receipts.is_empty());
        for resource in status.resources {
            let record = state.records.get(&resource.name).cloned().unwrap_or_default();
            let lease = leases.get(&resource.name);
            assert_eq!(record.receipt.as_deref(), resource.receipt.as_ref());
            let ResourceState::Armed { token, incarnation, deadline, activity } = resource.state else {
                assert!(record.open.is_none() && lease.is_none(), "{}", resource.name);
                continue;
            };
            assert_eq!(record.open, Some(token));
            let lease = lease.unwrap();
            assert_eq!((lease.token, lease.incarnation, &lease.activity), (token, incarnation, &activity));
            assert_eq!(lease.deadline, deadline);
        }
    }
}

#[test]
fn configurations_and_certificates_load_and_the_ca_goes_on() {
    for release in Release::all() {
        let load = |member| {
            let Configuration { formation, local, .. } = Configuration::load(&release.path(member)).unwrap();
            MemberTls::load(&local.tls, &formation, &local.name).unwrap();
        };
        MEMBERS.into_iter().for_each(load);
        release.sitegate(&["check", "paris"]);
        let list = || fs::read(release.path("pki/ca/crl.pem")).unwrap();
        let before = list();
        release.sitegate(&["pki", "renew", "pki/lyon", "--pki", "pki"]);
        release.sitegate(&["pki", "revoke", "pki/operator-admin", "--pki", "pki"]);
        assert!(list().len() > before.len(), "the release's revocation stays on the list");
        MEMBERS.into_iter().for_each(load);
    }
}

#[test]
fn the_committed_configuration_and_its_copy_agree() {
    for release in Release::with("paris/state/committed.json") {
        let configuration = Configuration::load(&release.path("paris")).unwrap();
        assert_eq!(json!(configuration.version()), release.answer::<Value>("status.json")["config_version"]);
        assert!(configuration.text().ends_with("# applied at paris\n"));
        let loaded = store::open(&release.path("paris/state"), &Owner::of(&configuration)).unwrap();
        let stored = value(&loaded.durable, &protocol::Revision::CURRENT).and_then(protocol::Value::revision);
        assert_eq!(stored, configuration.committed().revision.as_ref());
    }
}

#[test]
fn bundles_install() {
    for release in Release::with("tiebreak.bundle") {
        release.sitegate(&["join", "tiebreak.bundle", "--config", "joined", "--files-only", "--any-host"]);
        let read = |name| fs::read(release.path(name)).unwrap();
        assert_eq!(read("joined/formation.toml"), read("tiebreak/formation.toml"));
        assert_eq!(read("joined/pki/tiebreak.key"), read("pki/tiebreak/tiebreak.key"));
    }
}

#[test]
fn a_bundle_without_a_certificate_restores_the_other_files() {
    for release in Release::with("without-certificate.bundle") {
        for bundle in ["tiebreak.bundle", "without-certificate.bundle"] {
            release.sitegate(&["join", bundle, "--config", "joined", "--files-only", "--any-host"]);
            fs::remove_file(release.path("joined/formation.toml")).expect("the bundle has installed it");
        }
    }
}

#[test]
fn rolls_keep_their_nodes() {
    for release in Release::with("seat/fence-state/roll") {
        let config = sitegate_backend::config::load(&release.path("seat/fenced.toml"), &backends::registry());
        let roll = RollFiles::of(&config.unwrap()).read().unwrap().unwrap();
        let [enrolment] = &roll.enrolled[&TicketName::new("web").unwrap()][..] else { panic!("{roll:?}") };
        assert_eq!(
            (enrolment.node.name.as_str(), enrolment.node.identity, enrolment.token.0),
            ("paris1", 7, 257)
        );
        assert!(!roll.is_lost);
    }
}
