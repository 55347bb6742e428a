//! `sitegate history`, `report` and `notify` against real daemons.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::time::Instant;

use serde_json::Value;
use sitegate_test_support::formation::{Formation, Setup, TICKETS};
use sitegate_test_support::process::Process;
use sitegate_test_support::programs::script;
use sitegate_test_support::wait::wait_for;

/// Waits until the file `name` contains `text`, and returns the file.
fn wait_for_text(formation: &Formation, name: &str, text: &str) -> String {
    wait_for(text, || fs::read_to_string(formation.path(name)).ok().filter(|found| found.contains(text)))
}

/// The downtime at the end of a line of the history.
fn down_s(line: &str) -> f64 {
    line.trim_end().trim_suffix(" s").rsplit(' ').next().unwrap().parse().expect(line)
}

#[test]
fn a_paused_ticket_is_down_from_the_death_of_its_holder_and_keeps_a_long_reason() {
    let mut formation = Formation::start_with(Setup::default());
    let reason = "é".repeat(500);
    formation.ok("lyon", &format!("pause db --reason {reason}"));
    formation.kill("paris");
    let died = Instant::now();
    formation.wait_until("lyon", "the expiry", |it| it["tickets"][0]["condition"] == "down");
    formation.boot("paris");
    formation.wait_until_ready();
    let least_s = died.elapsed().as_secs_f64();
    formation.ok("lyon", "resume db");
    let line = wait_for("the next lease", || {
        formation.ok("lyon", "history db").lines().find(|it| it.contains("; down for ")).map(str::to_owned)
    });
    assert!(down_s(&line) >= least_s, "{least_s}: {line}");
    assert!(formation.ok("tiebreak", "history db").contains(&format!("({reason})")));
}

#[test]
fn a_failover_is_one_line_at_the_arbitrator_and_reaches_followers_and_the_command() {
    let member = "[notify]\ncommand = [\"/bin/sh\", \"-c\", \"cat >> {host}/notified\"]\n".to_owned();
    let mut formation = Formation::start_with(Setup { member, ..Setup::default() });
    let mut follow = formation.command("tiebreak", "history --follow");
    follow
        .stdout(File::create(formation.path("followed")).unwrap())
        .stderr(File::create(formation.path("warned")).unwrap());
    let _follower = Process(follow.spawn().unwrap());
    wait_for_text(&formation, "followed", "db granted to paris by ");
    formation.kill("tiebreak");
    wait_for_text(&formation, "warned", "retrying");
    formation.boot("tiebreak");
    formation.wait_until_voting("tiebreak");
    assert!(formation.ok("lyon", "notify test").starts_with("command /bin/sh: delivered"));

    formation.kill("paris");
    let failover = "db failed over paris → lyon: paris silent since ";
    let followed = wait_for_text(&formation, "followed", failover);
    for once in ["db granted to paris", failover, "tiebreak started after its daemon crashed or was killed"] {
        assert_eq!(followed.matches(once).count(), 1, "{once}: {followed}");
    }
    // The end of the problem reaches the journal, and from there the history.
    wait_for_text(&formation, "followed", "resolved: ");
    wait_for_text(&formation, "tiebreak/notified", "\"id\":\"critical:holder-unreachable:");
    let history = formation.run("tiebreak", "history db --since 1h");
    let line = history.out.lines().find(|line| line.contains(failover)).unwrap();
    assert!(down_s(line) >= 10.0, "a takeover waits for expire and acquire-after: {line}");
    assert!(!history.out.contains("ballot") && history.err.contains("journal of paris"), "{history:?}");
    let all = formation.ok("tiebreak", "history db --all");
    assert!(all.contains(failover) && all.contains("[lyon] promised ballot "), "{all}");
    let failed_over = |lines: &str| {
        let mut events = lines.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        events.find(|event| event["kind"] == "failed-over")
    };
    let told = failed_over(&formation.ok("tiebreak", "history --events")).unwrap();
    for host in ["lyon", "tiebreak"] {
        let notified = wait_for(host, || {
            failed_over(&fs::read_to_string(formation.path(&format!("{host}/notified"))).ok()?)
        });
        assert_eq!(notified["id"], told["id"]);
        assert!(notified["text"].as_str().unwrap().starts_with(failover), "{notified}");
    }
    let entry: Value = serde_json::from_str(&formation.ok("tiebreak", "history --json --limit 1")).unwrap();
    assert!(entry["seq"].is_u64() && entry["hash"].is_string() && entry["detail"].is_object(), "{entry}");
    assert_eq!(formation.ok("tiebreak", "history --since 2100-01-01"), "");
    formation.fails("tiebreak", "history --since soon", 2, &["expected a duration"]);
}

/// Writes a report on `host`, unpacks it into the directory `name`, and returns its files.
fn report(formation: &Formation, host: &str, name: &str) -> BTreeMap<String, String> {
    let mut command = formation.command(host, &format!("report --output {name}.tar.gz"));
    let output = command.env("PATH", formation.path("bin")).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let file = File::open(formation.path(&format!("{name}.tar.gz"))).unwrap();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(flate2::read::GzDecoder::new(file)).entries().unwrap() {
        let mut entry = entry.unwrap();
        let mut text = String::new();
        entry.read_to_string(&mut text).unwrap();
        let path = entry.path().unwrap().to_str().unwrap().split_once('/').unwrap().1.to_owned();
        // The secrets are planted at paris, and no other host knows them.
        assert!(host != "paris" || !text.contains("s3cret"), "{path}: {text}");
        assert!(!text.contains("PRIVATE KEY"), "{path}: {text}");
        fs::create_dir_all(formation.path(&format!("{name}/{path}")).parent().unwrap()).unwrap();
        formation.write(&format!("{name}/{path}"), &text);
        files.insert(path, text);
    }
    files
}

#[test]
fn a_report_has_all_journals_and_no_secret_even_when_the_daemon_is_down() {
    let tickets = sitegate_test_support::formation::TICKETS.to_owned() + "# the BMC's password is s3cret-1\n";
    let mut formation = Formation::start_with(Setup { tickets, ..Setup::default() });
    let append = |name: &str, text: &str| {
        formation.write(name, &(fs::read_to_string(formation.path(name)).unwrap() + text));
    };
    append(
        "paris/member.toml",
        "[notify] # was https://example.net/s3cret-2\ncommand = [\"/bin/true\", \"s3cret-3\"]\n\
         webhook = \"https://127.0.0.1:1/hooks/s3cret-4?key=s3cret-5\"\ntoken-file = \"token\"\nheaders-file = \"headers\"\n\
         [ticket.db]\ncheck = { command = [\"/bin/true\", \"--password=s3cret-6\"] }\n",
    );
    append(
        "paris/fenced.toml",
        "[resource.other]\nunknown = \"s3cret-7\"\nstart = { command = [\"/bin/sh -c s3cret-8\"] }\nfence = [{ driver = \"agent\", \
         agent = \"fence_x\", options = { name = \"s3cret-9\" }, options-file = \"bmc\", check = [\"/bin/x\", \"s3cret-a\"] }]\n",
    );
    for (name, text) in [
        ("token", "s3cret-b"),
        ("headers", "X-Key: s3cret-c"),
        ("bmc", "password=s3cret-d"),
        ("authkey", "s3cret-e"),
    ] {
        formation.write(&format!("paris/{name}"), text);
    }
    let log = "agent said s3cret-d\nPOST https://ann:s3cret-f@example.net/s3cret-g\n12 | command = [s3cret-h]\nplain line";
    fs::create_dir(formation.path("bin")).unwrap();
    script(&formation.path("bin/journalctl"), &format!("echo '{log}'"));
    formation.ok("paris", "pause db --reason s3cret-b,s3cret-c,s3cret-d,s3cret-6");

    let files = report(&formation, "paris", "up");
    for (name, text) in [
        ("README.txt", "lyon: 0."),
        ("status.txt", "paris"),
        ("status.json", "\"holder\""),
        ("history.txt", "db paused by "),
        ("metrics.txt", "sitegate_voting"),
        ("fence-status.txt", "db"),
        ("fence-history.txt", "db"),
        ("certificates.txt", "paris"),
        ("log.txt", "plain line"),
        ("config/member.toml", "https://127.0.0.1:1/<redacted>"),
        ("config/fenced.toml", "fence_x"),
        ("config/formation-in-force.toml", "expire = \"8s\""),
    ] {
        assert!(
            files.get(name).is_some_and(|file| file.contains(text)),
            "{name}: {:?}\n{}",
            files.get(name),
            files["README.txt"]
        );
    }
    assert!(!files["config/formation.toml"].contains("redacted"), "{}", files["config/formation.toml"]);
    let verified = formation
        .ok("", "verify --json up/journals/paris.jsonl up/journals/lyon.jsonl up/journals/tiebreak.jsonl");
    assert!(!verified.contains("cannot be read") && !verified.contains("broken"), "{verified}");
    formation.fails("paris", "report --output up.tar.gz", 7, &["already exists"]);

    formation.kill("paris");
    let files = report(&formation, "paris", "down");
    assert!(files["README.txt"].contains("status.json: cannot connect"), "{}", files["README.txt"]);
    assert!(
        files["history.txt"].contains("db granted to paris") && files.contains_key("journals/paris.jsonl")
    );
    formation.wait_until_lost("tiebreak", "paris");
    let files = report(&formation, "tiebreak", "other");
    assert!(
        files["README.txt"].contains("paris is unreachable") && files.contains_key("journals/lyon.jsonl")
    );
}

#[test]
fn a_restart_does_not_resolve_the_outage_of_another_member() {
    let mut formation = Formation::start();
    formation.kill("lyon");
    let journal = |it: &Formation| it.ok("paris", "history --since 1h");
    wait_for("the outage", || journal(&formation).contains("lyon has been unreachable").then_some(()));
    formation
        .wait_until("paris", "its effect", |it| it["problems"].to_string().contains("no-failover-target"));
    formation.restart_member("paris", |_| {});
    formation
        .wait_until("paris", "the outage", |it| it["problems"].to_string().contains("member-unreachable"));
    let history = journal(&formation);
    assert!(!history.contains("resolved: lyon has been unreachable"), "{history}");
}

#[test]
fn a_refused_grant_is_not_listed_as_requested() {
    let tickets = TICKETS.to_owned() + "[ticket.web]\nnever = \"lyon\"\n";
    let formation = Formation::start_with(Setup { tickets, ..Setup::default() });
    formation.fails("paris", "grant web --site lyon", 1, &["never"]);
    wait_for("the refusal", || {
        formation.ok("paris", "history web --all").contains("refused: ").then_some(())
    });
    let history = formation.ok("paris", "history web");
    assert!(!history.contains("to be granted"), "{history}");
}
