//! Tests with realistic files. Each valid one becomes a formation that passes `sitegate check`, and exports
//! with the same meaning. Each invalid one gets an error with its line and a hint.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::str::FromStr;

use sitegate_config::{Formation, Host, Local, MemberName};
use sitegate_host::diagnostic::{ConfigError, Period, Source};

use crate::{Choices, Conf, Imported, export, import};

const GOOD: &str = include_str!("tests/good.txt");
const BROKEN: &str = include_str!("tests/broken.txt");

/// Splits `text` into the files between lines of the form `=== NAME`.
fn files(text: &str) -> Vec<(&str, &str)> {
    let parts = text.split("=== ").skip(1).map(|part| part.split_once('\n').unwrap());
    parts.collect()
}

fn choices() -> Choices {
    Choices { names: BTreeMap::new(), stop_within: Period::from_secs(20) }
}

fn imported(name: &str, text: &str) -> Result<(Conf, Imported), ConfigError> {
    let source = Source::new(format!("/etc/booth/{name}.conf"), text);
    let conf = Conf::parse(&source)?;
    let imported = import(&source, &conf, &choices())?;
    Ok((conf, imported))
}

#[test]
fn each_file_comes_back_with_the_same_meaning() {
    assert!(files(GOOD).len() >= 20);
    for (name, text) in files(GOOD) {
        let (conf, imported) = imported(name, text).unwrap_or_else(|error| panic!("{name}: {error}"));
        let formation =
            Formation::parse(&Source::new("formation.toml", imported.formation.as_str())).unwrap();
        let member = Source::new("member.toml", imported.members[site_of(&conf)].member.as_str());
        let local = Local::parse(&member, Some(&formation)).unwrap();
        let exported = export(&formation, Some(&local));
        let again = Source::new(format!("/etc/booth/{name}.conf"), exported.conf.as_str());
        let again = Conf::parse(&again).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!((&again.name, again.port, &again.peers), (&conf.name, conf.port, &conf.peers), "{name}");
        assert_eq!(again.tickets.len(), conf.tickets.len(), "{name}");
        for before in &conf.tickets {
            let after = again.tickets.iter().find(|ticket| ticket.name == before.name).unwrap();
            assert_eq!(after.expire, before.expire, "{name}");
            assert_eq!(after.prerequisites, before.prerequisites, "{name}");
            assert_eq!(after.handler, before.handler, "{name}");
            assert!(after.acquire_after >= before.acquire_after, "{name}");
            assert!(!after.manual, "{name}: sitegate has no such tickets");
        }
    }
}

#[test]
fn discarded_values_are_no_reason_to_refuse_a_file() {
    let head = "site = 10.0.0.1\nsite = \"::ffff:10.0.0.2\"\narbitrator = 10.0.0.3\nticket = db\n";
    for lines in [
        "timeout = 10\nretries = 5\nrenewal-freq = 60\nbefore-acquire-handler = /bin/true db",
        "expire = 60",
        "retries = 2\ntimeout = 5 # seconds\nweights = high",
        "transport = udp\ntransport = UDP",
        "mode = manual\nexpire = 100ms",
        &format!("authfile = /{}", "x".repeat(100)),
    ] {
        imported("booth", &format!("{head}{lines}\n")).unwrap_or_else(|error| panic!("{lines}: {error}"));
    }
}

#[test]
fn only_values_that_are_kept_must_be_utf8() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("latin-1.conf");
    let parse = |last: &[u8]| {
        std::fs::write(&file, [&b"site = 10.0.0.1\nticket = \"db\" # Z\xfcrich\n"[..], last].concat())
            .unwrap();
        Conf::parse(&crate::read(&file).unwrap())
    };
    assert_eq!(parse(b"# Z\xfcrich\n").unwrap().tickets.len(), 1);
    let refused = parse(b"before-acquire-handler = /z\xfcrich\n").unwrap_err().to_string();
    assert!(refused.contains("not UTF-8"), "{refused}");
}

fn site_of(conf: &Conf) -> usize {
    conf.peers.iter().position(|peer| peer.is_site).unwrap()
}

#[test]
fn errors_have_a_line_and_a_hint() {
    let mut rendered = String::new();
    for (name, text) in files(BROKEN) {
        let error = imported(name, text).expect_err(name);
        for diagnostic in error.diagnostics() {
            let line = diagnostic.line_column().map_or_else(|| "-".to_owned(), |(line, _)| line.to_string());
            let hint = diagnostic.advice().unwrap_or_else(|| panic!("{name}: no hint"));
            writeln!(rendered, "{name} {line}: {} -> {hint}", diagnostic.cause()).unwrap();
        }
    }
    assert_eq!(rendered, include_str!("tests/broken.said.txt"), "\n{rendered}");
}

#[test]
fn members_can_be_named_and_every_line_is_accounted_for() {
    let (_, text) = files(GOOD)[0];
    let source = Source::new("/etc/booth/booth.conf", text);
    let conf = Conf::parse(&source).unwrap();
    let paris = MemberName::from_str("paris").unwrap();
    let names = BTreeMap::from([(conf.peers[0].host.clone(), paris)]);
    let imported = import(&source, &conf, &Choices { names, ..choices() }).unwrap();
    let names: Vec<&str> = imported.members.iter().map(|member| member.name.as_str()).collect();
    assert_eq!(names, ["paris", "site2", "arbitrator1"]);
    let lines = text.lines().filter(|line| line.contains('=') && !line.trim_start().starts_with('#'));
    assert_eq!(imported.became.len(), lines.count());
    let unknown = Host::Name("elsewhere".into());
    let names = BTreeMap::from([(unknown, MemberName::from_str("rome").unwrap())]);
    let error = import(&source, &conf, &Choices { names, ..choices() }).unwrap_err();
    assert!(error.to_string().contains("there is no member elsewhere"), "{error}");
}

#[test]
fn a_no_break_space_is_named() {
    for line in ["expire\u{a0}= 60", "expire =\u{a0}60", "\u{a0}expire = 60"] {
        let text =
            format!("site = 192.0.2.1\nsite = 192.0.2.2\narbitrator = 192.0.2.3\nticket = db\n{line}\n");
        let error = imported("pasted", &text).map(drop).unwrap_err().to_string();
        assert!(error.contains("no-break"), "{line:?}: {error}");
    }
}
