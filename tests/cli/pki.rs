//! `sitegate pki` end to end: daemons and clients accept its certificates, and nothing is overwritten.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use clap::Parser;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use sitegate_config::TlsFiles;
use sitegate_member::tls::{Credentials, Principal};
use sitegate_setup::pki::{Authority, FormationCertificates, PkiCommand, PkiError, run};
use tempfile::TempDir;

const FORMATION: &str = include_str!("../../crates/members/member/tests/acme.toml");

#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: PkiCommand,
}

/// Runs a command line and returns its output. In both, `@` stands for the directory.
fn pki(directory: &Path, line: &str) -> Result<String, String> {
    let name = directory.display().to_string();
    let words = line.replace('@', &name);
    let cli = Cli::try_parse_from(std::iter::once("pki").chain(words.split(' ')))
        .map_err(|error| error.to_string())?;
    let mut out = Vec::new();
    let mut talk = Vec::new();
    let shown = |text: String| text.replace(&name, "@");
    match run(&cli.command, &mut out, &mut talk) {
        Ok(()) => Ok(shown(String::from_utf8([out, talk].concat()).unwrap())),
        Err(error @ PkiError::Input(_)) => Err(shown(error.to_string())),
        Err(error) => panic!("{error}: {:?}", std::error::Error::source(&error)),
    }
}

fn initialised() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("formation.toml"), FORMATION).unwrap();
    pki(directory.path(), "init --formation @/formation.toml --out @/pki").unwrap();
    directory
}

fn pack(directory: &Path, pack: &str, name: &str) -> TlsFiles {
    let file = |name: String| directory.join("pki").join(pack).join(name);
    TlsFiles {
        ca: file("ca.pem".into()),
        cert: file(format!("{name}.pem")),
        key: file(format!("{name}.key")),
        crl: None,
        strict_expiry: true,
    }
}

#[test]
fn init_makes_all_that_a_formation_needs() {
    let directory = initialised();
    for (at, name, subject) in [
        ("paris", "paris", "sitegate://acme/member/paris"),
        ("tiebreak", "tiebreak", "sitegate://acme/member/tiebreak"),
        ("operator-admin", "admin", "sitegate://acme/operator/admin"),
    ] {
        let credentials = Credentials::load(&pack(directory.path(), at, name)).unwrap();
        assert_eq!(credentials.subject().to_string(), subject);
        let mut files: Vec<_> = fs::read_dir(directory.path().join("pki").join(at))
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        files.sort();
        let mut expected = [format!("{name}.key"), format!("{name}.pem"), "ca.pem".to_owned()];
        expected.sort();
        assert_eq!(files, expected);
    }
    let mode = |file: &str| {
        fs::metadata(directory.path().join("pki").join(file)).unwrap().permissions().mode() & 0o777
    };
    assert_eq!(mode("ca"), 0o700);
    assert_eq!(mode("ca/ca.key"), 0o600);
    assert_eq!(mode("paris/paris.key"), 0o600);
}

#[test]
fn validities_match_the_manual() {
    let directory = initialised();
    let json = pki(directory.path(), "show @/pki --json").unwrap();
    let shown: serde_json::Value = serde_json::from_str(&json).unwrap();
    let days: Vec<_> = shown
        .as_array()
        .unwrap()
        .iter()
        .map(|one| (one["file"].as_str().unwrap(), one["days_left"].as_i64().unwrap()))
        .collect();
    assert_eq!(
        days,
        [
            ("@/pki/ca/ca.pem", 7304),
            ("@/pki/lyon/lyon.pem", 1825),
            ("@/pki/operator-admin/admin.pem", 364),
            ("@/pki/paris/paris.pem", 1825),
            ("@/pki/tiebreak/tiebreak.pem", 1825),
        ]
    );
    let paris = &shown[3];
    assert_eq!(paris["subject"], "sitegate://acme/member/paris");
    assert_eq!(
        (&paris["standing"], &paris["signed_by_ca"], &paris["key"]["matches"]),
        (&"valid".into(), &true.into(), &true.into())
    );
    assert_eq!(paris["fingerprint_sha256"].as_str().unwrap().len(), 64);
}

#[test]
fn repeating_a_command_succeeds_and_changes_nothing() {
    let directory = initialised();
    let keys = || {
        ["ca/ca.key", "operator-admin/admin.key"]
            .map(|key| fs::read(directory.path().join("pki").join(key)).unwrap())
    };
    let before = keys();
    let issue = "issue --pki @/pki --operator admin";
    for line in ["init --formation @ --out @/pki", issue] {
        assert!(pki(directory.path(), line).unwrap().contains("nothing was changed"), "{line}");
    }
    assert_eq!(keys(), before);
    pki(directory.path(), "revoke --pki @/pki @/pki/operator-admin").unwrap();
    assert!(
        pki(directory.path(), issue).unwrap_err().contains("pki renew"),
        "a revoked certificate is no success"
    );
}

#[test]
fn nothing_is_overwritten() {
    let directory = initialised();
    let key = fs::read(directory.path().join("pki/ca/ca.key")).unwrap();
    let again =
        pki(directory.path(), "init --formation @/formation.toml --out @/pki --operator bob").unwrap_err();
    assert_eq!(
        again,
        "error: @/pki/ca: already exists; nothing was overwritten\n\
         hint: use `sitegate pki issue` and `renew` with the existing CA, or choose another directory for a new CA"
    );
    let other = pki(directory.path(), "issue --pki @/pki --operator admin --days 7").unwrap_err();
    assert!(other.starts_with("error: @/pki/operator-admin: already exists"), "{other}");
    // A directory that is in the way stops the command before it creates anything.
    fs::create_dir_all(directory.path().join("new/tiebreak")).unwrap();
    let blocked = pki(directory.path(), "init --formation @/formation.toml --out @/new").unwrap_err();
    assert!(blocked.starts_with("error: @/new/tiebreak: already exists"), "{blocked}");
    assert!(!directory.path().join("new/ca").exists());
    assert_eq!(fs::read(directory.path().join("pki/ca/ca.key")).unwrap(), key);
}

#[test]
fn issue_makes_one_more() {
    let directory = initialised();
    pki(directory.path(), "issue --pki @/pki --viewer grafana --days 90").unwrap();
    let viewer = Credentials::load(&pack(directory.path(), "viewer-grafana", "grafana")).unwrap();
    assert_eq!(viewer.subject().principal, Principal::Viewer("grafana".parse().unwrap()));
    assert_eq!(viewer.reports()[0].validity.days_left(std::time::SystemTime::now()), 89);
    let neither = pki(directory.path(), "issue --pki @/pki").unwrap_err();
    assert!(
        neither.contains("<--member <NAME>|--operator <NAME>|--viewer <NAME>|--deputy <SITE>>"),
        "{neither}"
    );
    let long = pki(directory.path(), "issue --pki @/pki --member rome --days 7306").unwrap_err();
    assert!(long.contains("7306 is not in 1..=7305"), "{long}");
    let bad = pki(directory.path(), "issue --pki @/pki --member ro/me").unwrap_err();
    assert!(bad.contains("`/` in the name of a member"), "{bad}");
    // The validity is capped at that of the CA.
    let cut = pki(directory.path(), "issue --pki @/pki --member rome --days 7305").unwrap();
    assert!(
        cut.contains("warning: the certificate of member rome expires with the CA, in 7304 days"),
        "{cut}"
    );
}

#[test]
fn ordinary_tls_clients_verify_members_and_reject_users() {
    let directory = initialised();
    pki(directory.path(), "issue --pki @/pki --viewer grafana").unwrap();
    let [paris, lyon, tiebreak] =
        ["paris", "lyon", "tiebreak"].map(|name| pack(directory.path(), name, name));
    for host in ["sitegate.invalid", "paris.example.net", "192.0.2.10"] {
        assert!(is_valid_for(&paris, host), "{host}");
    }
    assert!(is_valid_for(&tiebreak, "2001:db8::3"));
    assert!(!is_valid_for(&lyon, "paris.example.net"));
    assert!(!is_valid_for(&pack(directory.path(), "viewer-grafana", "grafana"), "sitegate.invalid"));
}

fn is_valid_for(files: &TlsFiles, host: &str) -> bool {
    let der = CertificateDer::from_pem_file(&files.cert).unwrap();
    let parsed = rustls::server::ParsedCertificate::try_from(&der).unwrap();
    rustls::client::verify_server_name(&parsed, &host.try_into().unwrap()).is_ok()
}

/// The hosts in a member's certificate, according to `pki show`.
fn hosts(directory: &Path, member: &str) -> Vec<String> {
    let json = pki(directory, &format!("show @/pki/{member} --json")).unwrap();
    let shown: serde_json::Value = serde_json::from_str(&json).unwrap();
    serde_json::from_value(shown[0]["hosts"].clone()).unwrap()
}

#[test]
fn issue_takes_hosts_from_flags_and_they_are_no_identity() {
    let directory = initialised();
    let issue = |flags: &str| pki(directory.path(), &format!("issue --pki @/pki {flags}"));
    let rome = "--member rome --host Paris.Example.NET.:77 --host fe80::1%eth0";
    assert!(issue(rome).unwrap().contains(" for fe80::1, paris.example.net\n"));
    let credentials = Credentials::load(&pack(directory.path(), "rome", "rome")).unwrap();
    assert_eq!(credentials.subject().to_string(), "sitegate://acme/member/rome");
    assert!(issue(rome).unwrap().contains("nothing was changed"));
    assert!(issue("--member oslo").unwrap().contains("member oslo lists no host"));
    for (flags, cause) in [
        ("--member rome --host rome", "the existing certificate of member rome is not valid for rome"),
        ("--member bern --formation @", "lists no member named bern"),
        ("--member bern --host *.example.net", "neither a DNS name nor an IP address"),
        ("--viewer grafana --host grafana", "cannot be used with"),
    ] {
        let error = issue(flags).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn renew_keeps_or_replaces_the_hosts() {
    let directory = initialised();
    let at = directory.path();
    let renew = |flags: &str| pki(at, &format!("renew --pki @/pki {flags}"));
    fs::write(at.join("formation.toml"), FORMATION.replace("192.0.2.10", "192.0.2.11")).unwrap();
    let again = pki(at, "init --formation @ --out @/pki").unwrap();
    assert!(again.contains("member paris is not valid for 192.0.2.11; run `sitegate pki renew"), "{again}");
    renew("@/pki/paris").unwrap();
    assert_eq!(hosts(at, "paris"), ["192.0.2.10", "paris.example.net"]);
    renew("--formation @ @/pki/paris @/pki/operator-admin").unwrap();
    assert_eq!(hosts(at, "paris"), ["192.0.2.11", "paris.example.net"]);
    renew("--formation @ --host lyon @/pki/lyon").unwrap();
    assert_eq!(hosts(at, "lyon"), ["lyon", "lyon.example.net"]);

    fs::write(at.join("other.toml"), FORMATION.replace("acme", "other")).unwrap();
    for (flags, cause) in [
        ("--host x @/pki/paris @/pki/lyon", "exactly one member"),
        ("--host x @/pki/operator-admin", "exactly one member"),
        ("--formation @/other.toml @/pki/paris", "describes formation other"),
    ] {
        let error = renew(flags).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    assert_eq!(hosts(at, "paris"), ["192.0.2.11", "paris.example.net"]);
}

#[test]
fn renew_keeps_the_old_ones() {
    let directory = initialised();
    let at = directory.path().join("pki/paris");
    let read = |file: &str| fs::read(at.join(file)).unwrap();
    let certificate = read("paris.pem");
    let key = read("paris.key");
    pki(directory.path(), "renew --pki @/pki @/pki/paris").unwrap();
    assert_eq!((read("paris.pem.old"), read("paris.key.old")), (certificate, key.clone()));
    assert_ne!(read("paris.key"), key);
    Credentials::load(&pack(directory.path(), "paris", "paris")).unwrap();

    let key = read("paris.key");
    pki(directory.path(), "renew --pki @/pki @/pki/paris --keep-key --days 10").unwrap();
    assert_eq!(read("paris.key"), key);
    let credentials = Credentials::load(&pack(directory.path(), "paris", "paris")).unwrap();
    assert_eq!(credentials.reports()[0].validity.days_left(std::time::SystemTime::now()), 9);
}

#[test]
fn revoked_certificates_are_refused_and_renewed_ones_are_not() {
    let directory = initialised();
    let printed =
        pki(directory.path(), "revoke --pki @/pki @/pki/paris @/pki/operator-admin/admin.pem").unwrap();
    assert!(
        printed.starts_with("@/pki/ca/crl.pem: the certificate of member paris is revoked,"),
        "{printed}"
    );
    let again = pki(directory.path(), "revoke --pki @/pki @/pki/paris").unwrap();
    assert!(again.contains("the certificate of member paris was already revoked"), "{again}");

    let with_list = |at: &str, name: &str| {
        let crl = Some(directory.path().join("pki/ca/crl.pem"));
        Credentials::load(&TlsFiles { crl, ..pack(directory.path(), at, name) })
    };
    let error = with_list("paris", "paris").unwrap_err().to_string();
    assert!(error.contains("the certificate of member paris was revoked"), "{error}");
    assert!(with_list("operator-admin", "admin").is_err());
    assert!(with_list("tiebreak", "tiebreak").is_ok());
    pki(directory.path(), "renew --pki @/pki @/pki/paris").unwrap();
    assert!(with_list("paris", "paris").is_ok());
}

/// Whether the certificate directory `at` is accepted under the revocation lists in `lists`.
fn is_accepted(directory: &Path, at: &str, name: &str, lists: &str) -> bool {
    let crl = Some(directory.join(lists));
    match Credentials::load(&TlsFiles { crl, ..pack(directory, at, name) }) {
        Ok(_) => true,
        Err(error) if error.to_string().contains("was revoked") => false,
        Err(error) => panic!("{error}"),
    }
}

fn copy(directory: &Path, from: &str, to: &str) {
    assert!(Command::new("cp").args(["-a", from, to]).current_dir(directory).status().unwrap().success());
}

#[test]
fn a_revocation_covers_every_certificate_of_its_name_from_any_copy() {
    let directory = initialised();
    let at = directory.path();
    copy(at, "pki", "copy");
    pki(at, "issue --pki @/pki --operator alice").unwrap();
    copy(at, "pki/operator-admin", "pki/first");
    (0..3).for_each(|_| drop(pki(at, "renew --pki @/pki @/pki/operator-admin").unwrap()));
    pki(at, "revoke --pki @/pki @/pki/operator-admin").unwrap();
    assert!(!is_accepted(at, "first", "admin", "pki/ca/crl.pem"));

    assert!(pki(at, "revoke --pki @/copy --operator alice").unwrap().contains("check the spelling"));
    let both = ["pki", "copy"].map(|pki| fs::read_to_string(at.join(pki).join("ca/crl.pem")).unwrap());
    fs::write(at.join("both.pem"), both.concat()).unwrap();
    let accepted = |pack, name| is_accepted(at, pack, name, "both.pem");
    assert!(
        !accepted("operator-alice", "alice")
            && !accepted("operator-admin", "admin")
            && accepted("paris", "paris")
    );
}

#[test]
fn a_replaced_certificate_is_revoked_without_its_successor() {
    let directory = initialised();
    let at = directory.path();
    copy(at, "pki/paris", "pki/first");
    (0..2).for_each(|_| drop(pki(at, "renew --pki @/pki @/pki/paris").unwrap()));
    assert!(pki(at, "revoke --pki @/pki @/pki/paris/paris.pem.old").unwrap().contains("stays valid"));
    assert!(
        is_accepted(at, "paris", "paris", "pki/ca/crl.pem")
            && !is_accepted(at, "first", "paris", "pki/ca/crl.pem")
    );
}

/// The directory in which 0.2.0 has revoked the viewer `former`.
fn revoked_by_serial_number() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    copy(directory.path(), concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stored/b4542231/pki"), "pki");
    fs::set_permissions(directory.path().join("pki/ca/ca.key"), fs::Permissions::from_mode(0o600)).unwrap();
    directory
}

#[test]
fn commands_warn_until_a_revocation_of_0_2_0_is_repeated() {
    let directory = revoked_by_serial_number();
    let pki = |line| pki(directory.path(), line).unwrap();
    let repeat = "revoke --pki @/pki @/pki/viewer-former/former.pem";
    for line in [
        "show @/pki",
        "show @/pki/paris/paris.pem",
        "issue --pki @/pki --operator bob",
        "renew --pki @/pki @/pki/operator-bob",
        "revoke --pki @/pki @/pki/operator-bob",
    ] {
        let printed = pki(line);
        assert!(printed.contains(repeat) && printed.matches("0.3.0").count() == 1, "{line}: {printed}");
    }
    let printed = pki(repeat);
    assert!(printed.contains("former is revoked") && !printed.contains("0.3.0"), "{printed}");
    // The revoked certificate's file is gone after two renewals.
    for _ in 0..2 {
        assert!(!pki("renew --pki @/pki @/pki/operator-bob").contains("0.3.0"));
    }
}

#[test]
fn a_revocation_of_0_2_0_is_found_without_its_certificate() {
    let directory = revoked_by_serial_number();
    let pki = |line| pki(directory.path(), line).unwrap();
    fs::remove_dir_all(directory.path().join("pki/viewer-former")).unwrap();
    assert!(pki("revoke --pki @/pki @/pki/operator-admin").contains("repeat the revocation"));
    assert!(!pki("revoke --pki @/pki --viewer former").contains("repeat the revocation"));
}

#[test]
fn a_renewal_keeps_the_lifetime() {
    let directory = initialised();
    pki(directory.path(), "issue --pki @/pki --viewer paris --days 900").unwrap();
    pki(directory.path(), "renew --pki @/pki @/pki/viewer-paris").unwrap();
    let credentials = Credentials::load(&pack(directory.path(), "viewer-paris", "paris")).unwrap();
    assert_eq!(credentials.reports()[0].validity.days_left(std::time::SystemTime::now()), 899);
}

#[test]
fn mismatching_key_or_ca_is_named() {
    let directory = initialised();
    let at = |file: &str| directory.path().join("pki").join(file);
    fs::copy(at("tiebreak/tiebreak.key"), at("paris/paris.key")).unwrap();
    let shown = pki(directory.path(), "show @/pki/paris").unwrap();
    assert!(shown.contains("  key          @/pki/paris/paris.key: DOES NOT MATCH\n"), "{shown}");

    fs::set_permissions(at("ca/ca.key"), fs::Permissions::from_mode(0o644)).unwrap();
    let open = pki(directory.path(), "issue --pki @/pki --member rome").unwrap_err();
    assert_eq!(
        open,
        "error: @/pki/ca/ca.key: the CA's key has mode 0644, so other users can access it\n\
         hint: run `chmod 600 @/pki/ca/ca.key`; if another user may have read the key, create a new CA"
    );
    fs::set_permissions(at("ca/ca.key"), fs::Permissions::from_mode(0o600)).unwrap();
    fs::copy(at("tiebreak/tiebreak.key"), at("ca/ca.key")).unwrap();
    let wrong = pki(directory.path(), "issue --pki @/pki --member rome").unwrap_err();
    assert!(wrong.starts_with("error: @/pki/ca/ca.key: this is not the key of @/pki/ca/ca.pem"), "{wrong}");
    let none = pki(directory.path(), "issue --pki @/none --member rome").unwrap_err();
    assert!(none.contains("hint: create a CA with `sitegate pki init`"), "{none}");
    let empty = pki(directory.path(), "show @").unwrap_err();
    assert!(empty.starts_with("error: @: there are no certificates in this directory\nhint: "), "{empty}");
}

#[test]
fn certificates_of_another_formation_are_not_renewed_or_revoked() {
    let ours = initialised();
    let theirs = tempfile::tempdir().unwrap();
    let other = FormationCertificates::new("other".parse().unwrap(), vec!["rome".parse().unwrap()], vec![]);
    let (authority, packs) = other.make(&theirs.path().join("pki")).unwrap();
    assert_eq!(authority.formation().as_str(), "other");
    assert_eq!(Authority::load(&theirs.path().join("pki")).unwrap().certificate(), authority.certificate());
    Credentials::load(&packs[0].files()).unwrap();
    for command in ["renew", "revoke"] {
        let line = format!("{command} --pki @/pki {}", packs[0].directory.display());
        let error = pki(ours.path(), &line).unwrap_err();
        assert!(
            error.contains("is for sitegate://other/member/rome, but the CA belongs to formation acme"),
            "{error}"
        );
    }
}
