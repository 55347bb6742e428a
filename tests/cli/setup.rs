//! `sitegate create`, `bundle` and `join`, as far as they need no daemon.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tempfile::TempDir;

const MEMBERS: &str = "--site paris=127.0.0.1:1 --site lyon=127.0.0.1:2 --arbitrator tiebreak=127.0.0.1:3";
/// Joining with this workload asks neither systemd nor Pacemaker.
const WORKER: &str = "--ticket db --command /bin/worker";

/// A working directory. The hosts' configurations are directories in it.
struct Desk(TempDir);

impl Desk {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Creates a formation in `directory` whose members keep their state beside their configuration.
    fn with_formation(self, name: &str, directory: &str, members: &str) -> Self {
        self.ok(&format!("create {name} {members} {WORKER} --dir {directory}"));
        for member in ["paris", "lyon", "tiebreak"] {
            let file = format!("{directory}/hosts/{member}/member.toml");
            self.edit(&file, "\nname =", "\nstate-dir = \"state\"\nruntime-dir = \"run\"\nname =");
        }
        self.ok(&format!("bundle --dir {directory}"));
        self
    }

    fn acme() -> Self {
        Self::new().with_formation("acme", ".", MEMBERS)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn edit(&self, name: &str, old: &str, new: &str) {
        let text = self.read(name);
        assert!(text.contains(old), "{name}: {text}");
        fs::write(self.path(name), text.replace(old, new)).unwrap();
    }

    fn mode(&self, name: &str) -> u32 {
        self.path(name).metadata().unwrap().permissions().mode() & 0o777
    }

    /// The exit code, the output and the messages.
    fn run<'w>(&self, words: impl IntoIterator<Item = &'w str>) -> (Option<i32>, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sitegate"));
        command.args(words).current_dir(self.0.path()).env("SITEGATE_CONFIG", self.path("host"));
        command.env("XDG_CONFIG_HOME", self.path("home"));
        let output = command.stdin(Stdio::null()).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (output.status.code(), text(output.stdout), text(output.stderr))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        let (code, out, err) = self.run(line.split(' '));
        assert_eq!(code, Some(0), "{line}: {out}{err}");
        out
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json"))).unwrap()
    }

    /// The command must fail with `code` and `words`, and leave every file as it is.
    #[track_caller]
    fn refuses(&self, line: &str, code: i32, words: &str) {
        let before = snapshot(self.0.path());
        let (ended, out, err) = self.run(line.split(' '));
        assert!(ended == Some(code) && err.contains(words) && out.is_empty(), "{line}: {ended:?} {out}{err}");
        assert!(before == snapshot(self.0.path()), "{line} changed something");
    }

    /// Writes paris.bundle as `changed.bundle`, with its files as `change` leaves them.
    fn repack(&self, change: impl Fn(&mut BTreeMap<String, String>)) {
        let mut files = unpacked(&self.path("paris.bundle"));
        change(&mut files);
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (name, text) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(text.len() as u64);
            archive.append_data(&mut header, name, text.as_bytes()).unwrap();
        }
        fs::write(self.path("changed.bundle"), archive.into_inner().unwrap().finish().unwrap()).unwrap();
    }
}

fn snapshot(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(snapshot(&path));
        }
        found.insert(path.clone(), fs::read(path).unwrap_or_default());
    }
    found
}

fn unpacked(bundle: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(GzDecoder::new(fs::File::open(bundle).unwrap()));
    let file = |mut entry: tar::Entry<'_, _>| {
        let mut text = String::new();
        entry.read_to_string(&mut text).unwrap();
        (entry.path().unwrap().display().to_string(), text)
    };
    archive.entries().unwrap().map(Result::unwrap).map(file).collect()
}

#[test]
fn create_writes_private_bundles_and_prints_the_failover_time() {
    let desk = Desk::new();
    let create = format!("create acme {MEMBERS} --ticket db --unit mydb");
    let out = desk.ok(&create);
    for words in [
        "within 23 s",
        "Slower    by 6 s, in case mydb.service has stop commands",
        "RESETS THE HOST",
        "private key",
        "0600",
        "grant db --site paris",
    ] {
        assert!(out.contains(words), "{words}: {out}");
    }
    let site = unpacked(&desk.path("paris.bundle"));
    let names = Vec::from_iter(site.keys().map(String::as_str)).join(" ");
    assert_eq!(
        names,
        "bundle.toml fenced.toml formation.toml member.toml pki/ca.pem pki/paris.key pki/paris.pem"
    );
    assert!(site["fenced.toml"].contains("status = { unit = \"mydb.service\""));
    assert_eq!(site["formation.toml"], desk.read("formation.toml"));
    assert!(!unpacked(&desk.path("tiebreak.bundle")).contains_key("fenced.toml"));
    assert_eq!(
        ["paris.bundle", "tiebreak.bundle", "pki/ca"].map(|name| desk.mode(name)),
        [0o600, 0o600, 0o700]
    );

    let before = snapshot(desk.0.path());
    assert_eq!(desk.json(&create)["changed"], false);
    fs::remove_file(desk.path("lyon.bundle")).unwrap();
    assert_eq!(
        desk.json(&create)["bundles"][1],
        json!({"member": "lyon", "path": "lyon.bundle", "changed": true})
    );
    assert!(before == snapshot(desk.0.path()));
    desk.refuses(&format!("{create} --expire 30s"), 1, "formation.toml");
    desk.refuses(&create.replace("acme", "shop"), 1, "--dir");

    fs::rename(desk.path("pki/ca"), desk.path("offline")).unwrap();
    assert_eq!(desk.json(&create)["changed"], false, "a CA in offline storage is not replaced");
}

#[test]
fn the_timers_follow_from_the_failover_time() {
    for (arguments, expire_s, acquire_after_ms) in [
        ("--command worker", 12, 3800),
        ("--unit a", 12, 9800),
        ("--command worker --failover-within 10s", 5, 3800),
        ("--command worker --failover-within 1h", 3587, 3800),
        ("--unit a --expire 60s", 60, 25_000),
        ("--unit a --fence-within 40s", 12, 41_800),
        ("--pacemaker a", 60, 70_000),
    ] {
        let ticket =
            &Desk::new().json(&format!("create acme {MEMBERS} --ticket db {arguments}"))["tickets"][0];
        let timers = (&ticket["expire_ms"], &ticket["acquire_after_ms"]);
        assert_eq!(timers, (&json!(expire_s * 1000), &json!(acquire_after_ms)), "{arguments}");
    }
}

#[test]
fn a_repeated_create_keeps_what_the_hosts_have_answered() {
    let desk = Desk::new();
    let create = format!("create acme {MEMBERS} --ticket db --unit a");
    // These are the files for a unit that needs only a kill.
    desk.ok(&format!("{create} --fence-within 2s"));
    let repeated = desk.json(&create);
    assert_eq!(
        (&repeated["changed"], &repeated["tickets"][0]["acquire_after_ms"]),
        (&json!(false), &json!(3800))
    );
}

#[test]
fn a_formation_that_observes_has_the_same_timers_and_no_hooks() {
    let desk = Desk::new();
    let members = "--site paris=192.0.2.1 --site lyon=192.0.2.2:9929 --arbitrator tiebreak=[2001:db8::1]";
    let ticket =
        &desk.json(&format!("create acme {members} --ticket db --postgres /srv/pg --observe"))["tickets"][0];
    assert_eq!(
        (&ticket["name"], &ticket["expire_ms"], &ticket["acquire_after_ms"]),
        (&json!("db.shadow"), &json!(12_000), &json!(3800))
    );
    let formation = desk.read("formation.toml");
    let fenced = desk.read("hosts/paris/fenced.toml");
    for words in ["\"192.0.2.1:9930\"", "\"192.0.2.2\"", "\"[2001:db8::1]:9930\"", "failback = true"] {
        assert!(formation.contains(words) && !formation.contains("in-sync"), "{words}: {formation}");
    }
    let resource = &fenced.parse::<toml::Table>().unwrap()["resource"]["db.shadow"];
    assert_eq!(Vec::from_iter(resource.as_table().unwrap().keys()), ["fence", "unfenced"]);
    assert!(!desk.read("hosts/paris/member.toml").contains("before-acquire"));
}

#[test]
fn postgres_gets_its_prerequisite_and_needs_two_sites_and_a_quorum() {
    let desk = Desk::new();
    let database = "--ticket db --postgres /srv//pg/";
    desk.refuses(&format!("create acme {MEMBERS} --ticket db --postgres main"), 2, "absolute path");
    desk.refuses(
        &format!("create acme {MEMBERS} --site rome=127.0.0.1:4 {database}"),
        2,
        "exactly two sites",
    );
    desk.refuses(
        &format!("create acme --site a=127.0.0.1:1 --site b=127.0.0.1:2 {database}"),
        2,
        "add an arbitrator",
    );
    desk.ok(&format!("create acme {MEMBERS} {database}"));
    assert!(desk.read("hosts/lyon/member.toml").contains("\"ready\", \"/srv/pg\"]"));

    desk.edit("formation.toml", "auto in-sync", "always in-sync");
    desk.refuses("bundle", 5, "needs the prerequisite");
    desk.edit("formation.toml", "always in-sync", "auto in-sync");
    for (keys, cause) in [
        ("mode = \"fast\"", "unknown mode"),
        ("max-lag = \"1MB\"", "needs asynchronous mode"),
        ("mode = \"async\", max-lag = \"lots\"", "not a positive size"),
        ("connection = \"password=x\"", "must not hold a password"),
    ] {
        let level = format!("data-dir = \"/srv/pg\", {keys}");
        desk.edit("hosts/lyon/fenced.toml", "data-dir = \"/srv/pg\"", &level);
        desk.refuses("bundle", 5, cause);
        desk.edit("hosts/lyon/fenced.toml", &level, "data-dir = \"/srv/pg\"");
    }
}

fn add_rome(desk: &Desk) {
    let rome = "[[member]]\nid = 4\nname = \"rome\"\nrole = \"site\"\naddress = \"127.0.0.1:4\"\n";
    desk.edit("formation.toml", "[ticket-defaults]", &format!("{rome}[ticket-defaults]"));
    desk.ok("bundle rome");
}

#[test]
fn a_kubernetes_site_gets_helm_values_whose_nodes_lack_the_sites_key() {
    let desk = Desk::new();
    desk.refuses(&format!("create acme {MEMBERS} --ticket shop --kubernetes Shop"), 2, "namespace");
    desk.ok(&format!("create acme {MEMBERS} --ticket shop --kubernetes web"));
    let values = desk.read("paris.values.yaml");
    let values: Value = serde_json::from_str(values.split_once("generated:").unwrap().1).unwrap();
    assert_eq!((desk.mode("paris.values.yaml"), &values["tickets"]), (0o600, &json!({ "shop": ["web"] })));
    assert_eq!(values["seatFiles"]["pki/paris.key"], desk.read("pki/paris/paris.key"));
    assert_eq!(values["nodeFiles"]["pki/paris.key"], desk.read("pki/deputy-paris/paris.key"));
    assert!(!desk.path("paris.bundle").exists() && desk.path("tiebreak.bundle").exists());

    add_rome(&desk);
    let deputy = desk.read("hosts/rome/nodes/deputy.toml");
    assert!(deputy.contains("seat = [\"127.0.0.1:4\"]") && deputy.contains("pki/rome.key"), "{deputy}");
    assert!(desk.path("rome.values.yaml").exists(), "a new site takes after the others");

    desk.edit("hosts/lyon/nodes/deputy.toml", "seat =", "seats =");
    desk.refuses("bundle", 5, "seats");
    fs::remove_dir_all(desk.path("hosts/lyon/nodes")).unwrap();
    desk.ok("bundle");
    assert!(desk.path("lyon.bundle").exists(), "a site of hosts in the same formation");
}

#[test]
fn each_ticket_gets_timers_that_cover_its_own_plan() {
    let desk = Desk::new();
    let workloads = "--ticket a --pacemaker mydb --ticket b/1 --command work --ticket c --unit c.mount";
    let created = desk.json(&format!("create acme {MEMBERS} {workloads}"));
    let waits =
        created["tickets"].as_array().unwrap().iter().map(|ticket| ticket["acquire_after_ms"].clone());
    assert_eq!(Value::from_iter(waits), json!([70_000, 15_000, 25_000]));
    assert!(!desk.read("hosts/tiebreak/member.toml").contains("runnable"));

    // More plans than run at once have to wait for each other.
    let many = Vec::from_iter((0..100).map(|n| format!("--ticket t{n} --unit u{n}"))).join(" ");
    let created = desk.json(&format!("create acme {MEMBERS} {many} --dir many"));
    assert_eq!(created["tickets"][99]["acquire_after_ms"], 40_700);
}

#[test]
fn each_node_gets_a_ticket_and_only_its_own_plan() {
    let desk = Desk::new();
    let create = |members: &str| format!("create acme {members} --node-tickets pacemaker");
    desk.refuses(&create("--site a=a --site b=b"), 2, "add --arbitrator");
    desk.refuses(&format!("{} --unit nginx", create(MEMBERS)), 2, "no --unit");
    let (code, printed, warnings) = desk.run(create(MEMBERS).split(' '));
    assert_eq!((code, warnings.as_str()), (Some(0), ""));
    assert!(
        printed.contains("RESETS ITSELF") && printed.contains("grant node/lyon --site lyon"),
        "{printed}"
    );
    assert!(desk.read("formation.toml").contains("only = \"lyon\""));
    add_rome(&desk);
    for site in ["paris", "lyon", "rome"] {
        let plans = desk.read(&format!("hosts/{site}/fenced.toml"));
        assert!(
            plans.contains(&format!("node/{site}")) && plans.matches("[resource").count() == 1,
            "{plans}"
        );
    }
}

#[test]
fn patroni_gets_seats_and_an_archive_for_each_sites_database_hosts() {
    let desk = Desk::new();
    let create = format!("create acme {MEMBERS} --ticket db --patroni /etc/patroni/config.yml");
    desk.refuses(&format!("{create} --ticket web --unit nginx"), 2, "takes one ticket");
    desk.refuses(&create.replace("/etc/patroni/", ""), 2, "absolute path");
    let created = desk.json(&create);
    let warnings = created["warnings"].as_array().unwrap();
    assert!(warnings.len() == 1 && warnings[0].to_string().contains("a failover loses"), "{created}");
    assert!(created["bundles"].to_string().contains("lyon.patroni.tar.gz"), "{created}");
    assert!(desk.read("patroni.conf").contains("[hosts]\nparis =\nlyon =\n\n"));
    assert!(desk.read("hosts/lyon/patroni/fenced.toml").contains("driver = \"reboot\""));
    assert!(!desk.read("hosts/lyon/fenced.toml").contains("reboot"));
    assert_eq!(desk.json(&create)["changed"], false);
    add_rome(&desk);
    assert!(desk.read("hosts/rome/patroni/deputy.toml").contains("pki/rome.key"));
}

#[test]
fn commands_that_read_a_hosts_files_follow_the_environment() {
    let desk = Desk::new();
    for line in ["check", "export booth"] {
        desk.refuses(line, 5, &desk.path("host").to_string_lossy());
    }
}

#[test]
fn two_members_get_manual_tickets() {
    let desk = Desk::new();
    let created = desk.json(
        "create acme --site paris=192.0.2.1 --site lyon=[2001:db8::2],lyon.test:99 --ticket db --unit a",
    );
    assert_eq!(created["tickets"][0]["failover_ms"], Value::Null);
    assert!(created["warnings"].to_string().contains("--arbitrator"));
    let formation = desk.read("formation.toml");
    assert!(
        formation.contains("manual = true") && formation.contains("[\"[2001:db8::2]\", \"lyon.test:99\"]")
    );
}

#[test]
fn a_command_is_written_as_it_was_given() {
    let desk = Desk::new();
    let command = r#"run "a b" ''' \n # $HOME"#;
    let line = format!("create acme {MEMBERS} --ticket db --command");
    assert_eq!(desk.run(line.split(' ').chain([command])).0, Some(0));
    let fenced: toml::Table = desk.read("hosts/paris/fenced.toml").parse().unwrap();
    assert_eq!(fenced["resource"]["db"]["start"]["process"].as_str(), Some(command));
}

#[test]
fn invalid_arguments_write_nothing() {
    let desk = Desk::new();
    desk.refuses("create", 2, "missing: the formation's name, --site, --ticket, what each ticket gates");
    for (arguments, words) in [
        ("--ticket db", "--unit, --pacemaker, --command"),
        ("--ticket db --unit a --pacemaker b", "each ticket gates one"),
        ("--ticket db --unit a --ticket db --unit b", "ticket db is given twice"),
        ("--ticket db --unit a --ticket web --unit a", "--unit a.service is given twice"),
        ("--ticket db --unit dbus.service", "dbus.service"),
        ("--ticket db --command a\nb", "one line"),
        ("--ticket db --unit a --expire 1s", "expire"),
        (
            "--ticket db --unit a --failover-within 10s",
            "fencing a.service needs 10 s, and the lease at least 5 s",
        ),
        ("--ticket db --unit a --site rome", "NAME=HOST"),
        ("--ticket db --unit a --site paris=192.0.2.9", "paris"),
        ("--ticket db --unit a --site rome=127.0.0.1:1", "127.0.0.1:1"),
    ] {
        desk.refuses(&format!("create acme {MEMBERS} {arguments}"), 2, words);
    }
    desk.refuses(&format!("create acme {MEMBERS} {WORKER} --site ca=192.0.2.9"), 5, "another name");
}

#[test]
fn bundle_checks_edited_files_and_sets_a_new_member_up() {
    let desk = Desk::acme();
    assert_eq!(desk.json("bundle")["changed"], false);
    desk.refuses("bundle rome", 5, "no member named rome");
    desk.edit("hosts/lyon/fenced.toml", "within = \"2s\"", "within = \"2m\"");
    desk.refuses("bundle", 5, "raise acquire-after");

    add_rome(&desk);
    let files = unpacked(&desk.path("rome.bundle"));
    assert_eq!(files["fenced.toml"], desk.read("hosts/paris/fenced.toml"));
    assert_eq!(files["member.toml"], desk.read("hosts/paris/member.toml").replace("paris", "rome"));
    assert_eq!(files["member.toml"], desk.read("hosts/rome/member.toml"));
}

#[test]
fn join_can_be_repeated_and_keeps_edits() {
    let desk = Desk::acme();
    let join = "join paris.bundle --no-start";
    desk.refuses("join paris.bundle", 1, "--no-start");
    assert_eq!(desk.json(&format!("{join} --dry-run"))["changed"], true);
    assert!(!desk.path("host").exists());
    assert_eq!(desk.json("join paris.bundle --files-only")["written"].as_array().unwrap().len(), 6);
    assert!(!desk.path("host/state").exists());
    assert_eq!(desk.json(join)["initialized"], true);
    assert_eq!(["host/pki/paris.key", "host/formation.toml"].map(|name| desk.mode(name)), [0o600, 0o644]);
    let before = snapshot(desk.0.path());
    assert_eq!(desk.ok(join), "paris is ready to start; nothing was changed\n");
    assert!(before == snapshot(desk.0.path()));

    desk.edit("host/fenced.toml", "failover-after = \"1s\"", "failover-after = \"45s\"");
    let repeated = desk.json(join);
    assert_eq!(
        (&repeated["changed"], &repeated["kept"]),
        (&json!(false), &json!([desk.path("host/fenced.toml")]))
    );
    desk.ok(&format!("{join} --overwrite"));
    assert_eq!(desk.read("host/fenced.toml"), desk.read("hosts/paris/fenced.toml"));
    assert!(desk.read("host/fenced.toml.old").contains("\"45s\""));
}

#[test]
fn join_records_that_a_kill_is_enough() {
    let desk = Desk::acme();
    let level = "{ driver = \"systemd\", unit = \"mydb.service\", within = \"1s\" }";
    desk.ok("join paris.bundle --files-only");
    let plan = format!("[resource.db]\nlast-level-may-fail = true\nfence = [{level}]\n");
    fs::write(desk.path("host/fenced.toml"), plan).unwrap();
    let planned = desk.json("join paris.bundle --files-only --dry-run --kill-is-enough mydb");
    assert_eq!(planned["written"], json!([desk.path("host/fenced.toml")]));
    desk.refuses("join paris.bundle --files-only --kill-is-enough a/b", 5, "a/b");
    assert!(!desk.read("host/fenced.toml").contains("kill-is-enough"));
}

#[test]
fn a_damaged_bundle_writes_nothing() {
    let desk = Desk::acme();
    let whole = fs::read(desk.path("paris.bundle")).unwrap();
    let flipped = |at: usize| [&whole[..at], &[!whole[at]], &whole[at + 1..]].concat();
    let mut endless = GzEncoder::new(Vec::new(), Compression::fast());
    endless.write_all(&vec![0; 17 << 20]).unwrap();
    for (bytes, words) in [
        (Vec::new(), "not a sitegate bundle"),
        (desk.read("formation.toml").into_bytes(), "not a sitegate bundle"),
        (whole[..whole.len() / 2].to_vec(), "damaged"),
        (whole[..whole.len() - 1].to_vec(), "damaged"),
        (flipped(whole.len() / 2), "damaged"),
        (flipped(whole.len() - 6), "damaged"),
        (endless.finish().unwrap(), "more than 16 MiB"),
    ] {
        fs::write(desk.path("changed.bundle"), bytes).unwrap();
        desk.refuses("join changed.bundle --no-start", 5, words);
    }
    desk.refuses("join pki --no-start", 5, "cannot be read");
}

#[test]
fn a_bundle_whose_files_do_not_belong_together_writes_nothing() {
    let desk = Desk::acme();
    for (name, text, words) in [
        ("bundle.toml", "format = 3".to_owned(), "upgrade sitegate"),
        ("pki/paris.key", desk.read("pki/lyon/lyon.key"), "pki/paris.key: the private key does not match"),
        ("member.toml", desk.read("hosts/lyon/member.toml"), "is for lyon"),
        ("formation.toml", desk.read("formation.toml").replace("acme", "shop"), "does not list member paris"),
        ("fenced.toml", "[resource.db]\nfence = 1".to_owned(), "fenced.toml"),
        (
            "fenced.toml",
            desk.read("hosts/paris/fenced.toml").replace("\"2s\"", "\"2m\""),
            "raise acquire-after",
        ),
    ] {
        desk.repack(|files| drop(files.insert(name.to_owned(), text.clone())));
        desk.refuses("join changed.bundle --no-start", 5, words);
    }
    desk.repack(|files| drop(files.remove("pki/ca.pem")));
    desk.refuses("join changed.bundle --no-start", 5, "pki/ca.pem is missing");
}

#[test]
fn join_never_overwrites_another_formation_or_member() {
    let desk = Desk::acme().with_formation("acme", "twin", MEMBERS).with_formation("shop", "shop", MEMBERS);
    desk.ok("join paris.bundle --no-start");
    let forced = "--no-start --overwrite --any-host";
    desk.refuses(&format!("join lyon.bundle {forced}"), 1, "belongs to member paris");
    desk.refuses(&format!("join shop/paris.bundle {forced}"), 1, "belongs to formation acme");
    desk.refuses(&format!("join twin/paris.bundle {forced}"), 1, "its CA is not the one");
    fs::remove_dir_all(desk.path("host/pki")).unwrap();
    desk.refuses(&format!("join twin/paris.bundle {forced}"), 1, "left from an earlier formation");
}

#[test]
fn a_renewal_reaches_a_host_that_was_set_up_by_hand() {
    let desk = Desk::acme();
    desk.ok("join tiebreak.bundle --no-start");
    fs::remove_dir_all(desk.path("hosts")).unwrap();
    desk.ok("pki renew pki/tiebreak");
    assert_eq!(desk.mode("tiebreak.bundle"), 0o600);
    desk.refuses("join tiebreak.bundle --no-start --config elsewhere", 1, "has a member.toml");
    let written = ["key", "pem"].map(|extension| desk.path(&format!("host/pki/tiebreak.{extension}")));
    assert_eq!(desk.json("join tiebreak.bundle --no-start")["written"], json!(written));
    assert_eq!(desk.read("host/pki/tiebreak.key"), desk.read("pki/tiebreak/tiebreak.key"));
}

#[test]
fn join_installs_a_newer_revocation_list_and_never_an_older_one() {
    let desk = Desk::acme().with_formation("acme", "other", MEMBERS);
    let revoke = |user: &str, pki: &str| {
        desk.ok(&format!("pki issue --viewer {user} --pki {pki}"));
        desk.ok(&format!("pki revoke {pki}/viewer-{user} --pki {pki}"));
        desk.ok("bundle");
        desk.read(&format!("{pki}/ca/crl.pem"))
    };
    let join = |bundle: &str| desk.json(&format!("join {bundle} --files-only --overwrite"));
    revoke("ann", "pki");
    assert!(join("tiebreak.bundle")["warnings"].to_string().contains("still admits revoked certificates"));
    desk.edit("hosts/tiebreak/member.toml", "# crl =", "crl =");
    let second = revoke("bob", "pki");
    join("tiebreak.bundle");
    assert_eq!(desk.read("host/pki/crl.pem"), second);
    fs::copy(desk.path("tiebreak.bundle"), desk.path("old.bundle")).unwrap();

    // A list from another CA, as while the CA is being replaced.
    let foreign = revoke("eve", "other/pki");
    fs::write(
        desk.path("host/pki/ca.pem"),
        desk.read("host/pki/ca.pem") + &desk.read("other/pki/paris/ca.pem"),
    )
    .unwrap();
    fs::write(desk.path("host/pki/crl.pem"), second + &foreign).unwrap();
    let third = revoke("cat", "pki");
    assert_eq!(join("tiebreak.bundle")["changed"], true);
    assert_eq!(join("old.bundle")["changed"], false);
    assert_eq!(desk.read("host/pki/crl.pem"), foreign.clone() + &third);

    // Simulates a backup that lacks the earlier revocations.
    fs::remove_file(desk.path("pki/ca/crl.pem")).unwrap();
    let restored = revoke("dan", "pki");
    join("tiebreak.bundle");
    assert_eq!(desk.read("host/pki/crl.pem"), foreign + &third + &restored);
}

#[test]
fn a_bundle_without_the_key_updates_a_host_and_sets_none_up() {
    let desk = Desk::acme();
    desk.ok("join tiebreak.bundle --no-start");
    fs::remove_file(desk.path("pki/tiebreak/tiebreak.key")).unwrap();
    desk.edit("hosts/tiebreak/member.toml", "\nname =", "\n# Edited.\nname =");
    desk.ok("bundle tiebreak");
    assert_eq!(
        desk.json("join tiebreak.bundle --files-only --overwrite")["written"],
        json!([desk.path("host/member.toml")])
    );
    desk.refuses("join tiebreak.bundle --no-start --config elsewhere", 1, "pki renew pki/tiebreak");
}

#[test]
fn a_host_shows_its_files_and_no_key() {
    let desk = Desk::acme();
    desk.ok("join paris.bundle --no-start");
    fs::write(
        desk.path("host/pki/paris.pem"),
        desk.read("pki/paris/paris.key") + &desk.read("pki/paris/paris.pem"),
    )
    .unwrap();
    let shown: Value = serde_json::from_str(&desk.ok("on-host show")).unwrap();
    assert_eq!(shown["files"]["fenced.toml"], desk.read("hosts/paris/fenced.toml"));
    assert_eq!(shown["cert"], desk.read("pki/paris/paris.pem"));
}

#[test]
fn the_options_of_a_ticket_belong_to_the_one_before_them() {
    let desk = Desk::new();
    let app = "--ticket app --with db --http-check http://localhost/up --unit app";
    let created = desk.json(&format!(
        "create acme {MEMBERS} {WORKER} {app} --ticket web --unit web --after app --health-listen"
    ));
    let timers = |name: &str| {
        let ticket =
            created["tickets"].as_array().unwrap().iter().find(|ticket| ticket["name"] == name).unwrap();
        (ticket["acquire_after_ms"].as_u64().unwrap(), ticket["failover_ms"].as_u64().unwrap())
    };
    assert!(timers("db") == timers("app") && timers("db").0 == 9800 && timers("db").1 <= 23_000, "{created}");
    let parsed = |name: &str| json!(desk.read(name).parse::<toml::Table>().unwrap());
    let formation = parsed("formation.toml");
    let member = parsed("hosts/lyon/member.toml");
    assert_eq!(
        (&formation["ticket"]["app"], &formation["ticket"]["web"]["after"]),
        (&json!({ "with": "db", "critical": true }), &json!(["app"]))
    );
    assert!(member["ticket"]["app"]["check"]["command"].to_string().contains("http://localhost/up"));
    assert_eq!((&member["ticket"]["db"], &member["health-listen"]), (&json!({}), &json!("[::]:9930")));
    for (options, words) in [
        ("--with nope", "no ticket is named"),
        ("--with db", "cycle"),
        ("--http-check localhost", "not an HTTP URL"),
        ("--max-lag 2m", "--max-lag does not apply"),
        ("--ticket files --files /srv/app --max-lag 1s", "use 5s or more"),
    ] {
        desk.refuses(&format!("create acme {MEMBERS} {WORKER} {options} --dir other"), 2, words);
    }
    desk.json(&format!("create acme {MEMBERS} --ticket files --files /srv/app --max-lag 2m --dir lag"));
    assert_eq!(parsed("lag/hosts/lyon/fenced.toml")["resource"]["files"]["fence"][0]["max-lag"], "2m");
}

#[test]
fn every_failover_time_from_the_shortest_on_is_accepted() {
    let desk = Desk::new();
    let create = |seconds: u64| {
        desk.run(
            format!("create acme {MEMBERS} --ticket db --unit db --dry-run --failover-within {seconds}s")
                .split(' '),
        )
    };
    let shortest = (1..30).find(|seconds| create(*seconds).0 == Some(0)).unwrap();
    assert!(create(shortest - 1).2.contains(&format!("allow {shortest}s or more")));
    assert_eq!((shortest..=30).find(|seconds| create(*seconds).0 != Some(0)), None);
}

#[test]
fn longer_failover_time_never_has_a_shorter_lease() {
    let desk = Desk::new();
    for workload in ["--unit db", "--command db"] {
        let lease = |seconds| {
            let created = desk.json(&format!(
                "create acme {MEMBERS} --ticket db {workload} --dry-run --failover-within {seconds}s"
            ));
            created["tickets"][0]["expire_ms"].as_u64().unwrap()
        };
        let leases = Vec::from_iter((17..=30).map(lease));
        assert!(leases.is_sorted(), "{workload}: {leases:?}");
    }
}

#[test]
fn a_private_file_stays_private_on_its_host() {
    let desk = Desk::acme();
    let join = || {
        desk.ok("bundle");
        desk.json("join paris.bundle --files-only --overwrite")["warnings"].to_string()
    };
    desk.edit("hosts/paris/member.toml", "# [notify]\n# webhook", "[notify]\nwebhook");
    assert!(join().contains("other users can read the webhook's URL"));
    fs::set_permissions(desk.path("hosts/paris/member.toml"), fs::Permissions::from_mode(0o600)).unwrap();
    assert!(!join().contains("webhook"));
    assert_eq!(["host/member.toml", "host/fenced.toml"].map(|name| desk.mode(name)), [0o640, 0o644]);
    fs::remove_dir_all(desk.path("host")).unwrap();
    join();
    assert_eq!(desk.mode("host/member.toml"), 0o600);
}

#[test]
fn a_new_site_gets_nothing_that_belongs_to_another() {
    let desk = Desk::acme();
    desk.edit("hosts/paris/member.toml", "\nname =", "\nhealth-listen = \"192.0.2.1:80\"\nname =");
    let steps = "[[resource.db.then]]\nstart = { command = [\"/bin/announce\", \"paris\"], within = \"3s\" }\n[[resource.db.then]]\n\
        start = { dns = \"db.example.com\", address = \"192.0.2.1\", server = \"::1\", key-file = \"k\", within = \"3s\" }\n";
    fs::write(desk.path("hosts/paris/fenced.toml"), desk.read("hosts/paris/fenced.toml") + steps).unwrap();
    let rome =
        "[[member]]\nid = 4\nname = \"rome\"\nrole = \"site\"\naddress = \"127.0.0.1:4\"\n[ticket-defaults]";
    desk.edit("formation.toml", "[ticket-defaults]", rome);
    let (code, _, printed) = desk.run(["bundle", "rome"]);
    assert!(
        code == Some(0) && ["`health-listen`", "`dns`", "has `paris`"].iter().all(|it| printed.contains(it)),
        "{printed}"
    );
    assert!(
        !(desk.read("hosts/rome/member.toml") + &desk.read("hosts/rome/fenced.toml")).contains("192.0.2.1")
    );
}

#[test]
fn a_ticket_that_needs_proof_cannot_trust_a_silent_node() {
    let desk = Desk::new();
    desk.ok(&format!("create acme {MEMBERS} --ticket shop --kubernetes shop"));
    desk.edit("formation.toml", "[ticket.shop]", "[ticket.shop]\ntakeover = \"confirmed\"");
    desk.refuses("bundle", 5, "remove `trust-silence`");
}
