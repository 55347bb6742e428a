use std::num::NonZeroUsize;
use std::path::Path;
use std::time::Duration;

use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::{ConfigError, Source};
use sitegate_host::log::{Log, LogFormat};

use crate::config::file::DEFAULT_STATE_DIR;
use crate::config::{Config, ContainmentChoice, Level, Plan};
use crate::drivers::agent::Agent;
use crate::drivers::command::Command;
use crate::drivers::reboot::Reboot;
use crate::drivers::registry;
use crate::{RebootMethod, Settings};

mod pacemaker;
mod steps;
mod systemd;

fn load(text: &str) -> Result<Config, ConfigError> {
    parse(&Source::new("fenced.toml", text))
}

fn db() -> Name {
    Name::new("db").unwrap()
}

fn parse(source: &Source) -> Result<Config, ConfigError> {
    crate::config::parse(source, &registry())
}

/// The settings and the limit of each level of a plan whose levels all have settings of this type.
fn levels<S: Settings>(levels: &[Level]) -> Vec<(S, Duration)> {
    levels.iter().map(|level| (level.driver.settings::<S>().unwrap().clone(), level.within)).collect()
}

const EXAMPLE: &str = r#"
[resource.db]
start = { command = ["/etc/sitegate/db-start"], within = "60s" }
stop = { command = ["/etc/sitegate/db-stop"], within = "5m" }
fence = [
  { driver = "command", command = ["/etc/sitegate/db-kill", "-9"], within = "8s" },
  { driver = "reboot" },
]
"#;

#[test]
fn dead_service_keeps_its_ticket_by_default() {
    let config = load(EXAMPLE).unwrap();
    assert_eq!((config.monitor_every.as_secs(), config.resources[&db()].failover_after), (3, None));
    let opted_in = format!("{EXAMPLE}failover-after = '30s'\n");
    assert!(load(&opted_in).unwrap_err().to_string().contains("`failover-after` needs a `status` hook"));
    let config = load(&format!("{opted_in}status = {{ command = ['/status'], within = '5s' }}")).unwrap();
    assert_eq!(config.resources[&db()].failover_after, Some(Duration::from_secs(30)));
    let error = load(&format!("monitor-every = '0s'\n{EXAMPLE}")).unwrap_err();
    assert!(error.to_string().contains("between 100ms and 24h"), "{error}");
}

#[test]
fn reads_the_example_of_the_design() {
    let config = load(EXAMPLE).unwrap();
    assert_eq!(config.socket, Path::new("/run/sitegate-fenced/fenced.sock"));
    assert_eq!(config.containment, ContainmentChoice::Auto);
    let db = &config.resources[&db()];
    assert_eq!(db.stop.as_ref().unwrap().within, Duration::from_secs(300));
    let command = ["/etc/sitegate/db-kill", "-9"].map(str::to_owned).to_vec();
    let level = Command { command, check: None, user: None, adopt: None };
    assert_eq!(levels(&db.plan.levels[..1]), [(level, Duration::from_secs(8))]);
    assert_eq!(
        levels(&db.plan.levels[1..]),
        [(Reboot { method: RebootMethod::Auto }, Duration::from_secs(5))]
    );
}

#[test]
fn worst_case_fencing_time_is_computed() {
    let mut config = load(EXAMPLE).unwrap();
    // A kill, then 8 s and 5 s, each with a kill after it.
    assert_eq!(config.fenced_within(&db()), Some(Duration::from_millis(500 + 8500 + 5500)));
    assert_eq!(config.all_fenced_within(None), Duration::from_millis(500 + 14_000));
    config.concurrency = NonZeroUsize::new(2).unwrap();
    assert_eq!(config.all_fenced_within(Some(5)), Duration::from_millis(500 + 3 * 14_000));
}

#[test]
fn the_watchdog_comes_after_a_plan_that_should_have_been_over() {
    let watched = |fence: &str| {
        let text = format!("[watchdog]\ntimeout = \"10s\"\n[resource.db]\nfence = [{fence}]\n");
        load(&text).unwrap()
    };
    let config = watched("{ driver = \"reboot\", within = \"5s\" }");
    assert_eq!(config.watchdog.as_ref().unwrap().device, Path::new("/dev/watchdog"));
    assert_eq!(config.over_within(), Duration::from_millis(500 + 5500));
    assert_eq!(config.all_fenced_within(None), Duration::from_millis(500 + 5500 + 11_000));
    assert_eq!(config.fenced_within(&db()), Some(config.all_fenced_within(None)));
    assert_eq!(config.petted_for(), config.over_within());
    // A level of its own has that time already.
    let config = watched("{ driver = \"watchdog\" }");
    assert_eq!(config.all_fenced_within(None), Duration::from_millis(500 + 11_000 + 500));
    assert_eq!(config.petted_for(), Duration::from_millis(500 + 500));
    assert!(config.resources[&db()].plan.certain());
}

#[test]
fn reads_every_key() {
    let config = load(
        r#"
        state-dir = "/s"
        runtime-dir = "/r"
        socket = "/x/sock"
        site = "paris"
        concurrency = 3
        kill-within = "100ms"
        allow-uid = [990]
        containment = "cgroup"
        cgroup-parent = "/sys/fs/cgroup/sitegate"
        [log]
        format = "json"
        filter = "debug"
        [resource."a/x"]
        fence = [{ driver = "command", command = ["/bin/true"], within = "1s" }]
        last-level-may-fail = true
        [resource.b]
        fence = []
        unfenced = true
        [resource.c]
        fence = [{ driver = "reboot", method = "sysrq", within = "2s" }]
        "#,
    )
    .unwrap();
    assert_eq!(config.socket, Path::new("/x/sock"));
    assert_eq!(config.log, Log { format: LogFormat::Json, filter: "debug".to_owned() });
    assert_eq!(config.site, Some(Name::new("paris").unwrap()));
    assert_eq!((config.concurrency.get(), config.allow_uid), (3, vec![990]));
    assert_eq!(config.kill_within, Duration::from_millis(100));
    assert_eq!(config.containment, ContainmentChoice::Cgroup(Some("/sys/fs/cgroup/sitegate".into())));
    assert!(config.resources[&Name::new("b").unwrap()].plan.levels.is_empty());
    let level = &config.resources[&Name::new("c").unwrap()].plan.levels[0];
    assert_eq!(level.driver.settings(), Some(&Reboot { method: RebootMethod::Sysrq }));
}

#[test]
fn shows_line_cause_and_fix() {
    for (text, line, cause, hint) in [
        ("", None, "no resource", "[resource.NAME]"),
        (
            "cgroup-parent = \"x\"\n[resource.db]\nfence = [{ driver = \"reboot\" }]",
            Some(1),
            "not an absolute path",
            "full path",
        ),
        (
            "[resource.db]\nfence = [{ driver = \"watchdog\" }]",
            Some(2),
            "needs a [watchdog] table",
            "add [watchdog]",
        ),
        (
            "[watchdog]\ntimeout = \"1500ms\"\n[resource.db]\nfence = [{ driver = \"reboot\" }]",
            Some(2),
            "whole seconds",
            "10s",
        ),
        (
            "[watchdog]\ntimeout = \"10s\"\n[resource.db]\nfence = [{ driver = \"watchdog\", within = \"9s\" }]",
            Some(4),
            "time out before the watchdog",
            "at least 11 s",
        ),
        (
            "[log]\nfilter = \"=;=\"\n[resource.db]\nfence = [{ driver = \"reboot\" }]",
            Some(2),
            "invalid log filter",
            "debug",
        ),
        ("[resource.db]\nfence = []", Some(2), "`fence` is empty", "unfenced = true"),
        (
            "[resource.db]\nfence = [{ driver = \"reboot\" }]\nunfenced = true",
            Some(3),
            "`unfenced`",
            "remove",
        ),
        (
            "[resource.db]\nfence = [{ driver = \"command\", command = [\"/x\"], within = \"1s\" }]",
            Some(2),
            "can fail",
            "last-level-may-fail = true",
        ),
        (
            "[resource.db]\nfence = [{ driver = \"command\" }, { driver = \"reboot\" }]",
            Some(2),
            "needs `command`",
            "within",
        ),
        (
            "[resource.db]\nfence = [{ driver = \"agent\", plugs = [\"a\"] }, { driver = \"reboot\" }]",
            Some(2),
            "needs `agent` and `within`",
            "fence_ipmilan",
        ),
        ("[resource.db]\nfence = [{ driver = \"ipmi\" }]", Some(2), "unknown value `ipmi`", "command"),
        (
            "[resource.db]\nfense = []\nfence = [{ driver = \"reboot\" }]",
            Some(2),
            "unknown key `fense`",
            "fence",
        ),
        ("[resource.\"a b\"]\nfence = [{ driver = \"reboot\" }]", Some(1), "not a resource name", ""),
        (
            "[resource.db]\nfence = [{ driver = \"reboot\" }]\nstart = { command = [\"start\"], within = \"8 sek\" }",
            Some(3),
            "is not a duration",
            "30s",
        ),
        (
            "[resource.db]\nfence = [{ driver = \"reboot\" }]\nstart = { command = [\"start\"], within = \"0s\" }",
            Some(3),
            "not an absolute path",
            "without a shell",
        ),
        (
            "[resource.db]\nfence = [{ driver = \"reboot\" }]\nstop = { command = [], within = \"1s\" }",
            Some(3),
            "the command is empty",
            "[\"/path",
        ),
        (
            "containment = \"tree\"\ncgroup-parent = \"/x\"\n[resource.db]\nfence = [{ driver = \"reboot\" }]",
            Some(2),
            "needs control groups",
            "remove it",
        ),
    ] {
        let error = load(text).unwrap_err();
        let diagnostics = error.diagnostics();
        let found = diagnostics.iter().any(|d| {
            d.line_column().map(|(line, _)| line) == line
                && d.cause().contains(cause)
                && d.advice().unwrap_or_default().contains(hint)
        });
        assert!(found, "{text}\n\n{error}");
    }
}

#[test]
fn reads_a_level_with_an_agent() {
    let level = |keys: &str| {
        let text = format!(
            "[resource.db]\nfence = [{{ driver = \"agent\", agent = \"fence_x\", within = \"21s\"{keys} }}]\n\
             last-level-may-fail = true\n"
        );
        let config = parse(&Source::new("/etc/x/fenced.toml", text)).unwrap();
        match &levels::<Agent>(&config.resources[&db()].plan.levels)[..] {
            [(agent, within)] => (agent.clone(), *within),
            other => panic!("{other:?}"),
        }
    };
    let (agent, within) = level("");
    assert_eq!(within, Duration::from_secs(21));
    let least = Agent {
        name: "fence_x".to_owned(),
        options: [].into(),
        options_file: None,
        environment_file: None,
        plugs: vec![],
        plug_option: "plug".to_owned(),
        retry_after: Duration::from_secs(1),
        attempt_within: Duration::from_secs(7),
    };
    assert_eq!(agent, least);
    let (agent, _) = level(
        ", options = { ip = \"192.0.2.7\", ipport = 623, lanplus = true, quiet = false }, options-file = \"bmc\", \
         plugs = [\"a\", \"b\"], plug-option = \"port\", retry-after = \"100ms\", attempt-within = \"5s\"",
    );
    let options = [("ip", "192.0.2.7"), ("ipport", "623"), ("lanplus", "1"), ("quiet", "0")];
    let all = Agent {
        options: options.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        options_file: Some("/etc/x/bmc".into()),
        plugs: ["a", "b"].map(str::to_owned).into(),
        plug_option: "port".to_owned(),
        retry_after: Duration::from_millis(100),
        attempt_within: Duration::from_secs(5),
        ..least
    };
    assert_eq!(agent, all);
}

#[test]
fn invalid_agent_level_is_rejected() {
    let wrong = |keys: &str| {
        let text = format!(
            "[resource.db]\nlast-level-may-fail = true\nfence = [\n{{ driver = \"agent\", within = \"20s\", {keys} }},\n]\n"
        );
        load(&text).unwrap_err()
    };
    let many: String = (0..17).map(|n| format!("\"{n}\",")).collect();
    for (keys, cause) in [
        ("agent = \"./fence_x\"", "neither the name of an agent nor an absolute path"),
        ("agent = \"\"", "neither the name of an agent nor an absolute path"),
        ("agent = \"/x\", command = [\"/x\"]", "`command` belongs to driver \"command\""),
        ("agent = \"/x\", options = { action = \"on\" }", "`action` is reserved"),
        ("agent = \"/x\", options = { \"a b\" = 1 }", "an option name"),
        ("agent = \"/x\", options = { a = \"1\\naction=on\" }", "a line break"),
        ("agent = \"/x\", options = { a = 1.5 }", "floating point"),
        ("agent = \"/x\", plugs = []", "has 0 entries"),
        (&format!("agent = \"/x\", plugs = [{many}]"), "has 17 entries"),
        ("agent = \"/x\", plugs = [\"a\", \"a\"]", "listed twice"),
        ("agent = \"/x\", plugs = [\"a\\naction=on\"]", "a line break"),
        ("agent = \"/x\", plug-option = \"port\"", "`plug-option` needs `plugs`"),
        ("agent = \"/x\", plugs = [\"a\"], options = { plug = 1 }", "`plug` conflicts with `plugs`"),
        ("agent = \"/x\", plugs = [\"a\"], plug-option = \"a\\nb\"", "an option name"),
        ("agent = \"/x\", retry-after = \"99ms\"", "a pause of 99 ms"),
        ("agent = \"/x\", attempt-within = \"21s\"", "exceeds the level's limit"),
    ] {
        let error = wrong(keys);
        let [diagnostic] = error.diagnostics() else { panic!("{keys}: {error}") };
        assert!(diagnostic.cause().contains(cause), "{keys}: {error}");
        assert_eq!(diagnostic.line_column().unwrap().0, 4, "{error}");
    }
    let error = wrong("agent = \"/x\", options = { password = \"hunter2\" }").to_string();
    assert!(error.contains("fenced.toml:4:") && error.contains("`password` is a secret"), "{error}");
    assert!(error.contains("options-file") && !error.contains("hunter2"), "{error}");
}

#[test]
fn names_programs_that_cannot_be_run() {
    let unusable = load(EXAMPLE).unwrap().unusable_programs();
    assert_eq!(unusable.len(), 3);
    assert!(unusable[0].1.to_string().contains("/etc/sitegate/db-start does not exist"));
}

#[test]
fn paths_are_relative_to_the_file() {
    let text = "state-dir = \"s\"\nruntime-dir = \"r\"\n[resource.db]\nfence = []\nunfenced = true\n";
    let config = parse(&Source::new("/etc/x/fenced.toml", text)).unwrap();
    assert_eq!(config.state_dir, Path::new("/etc/x/s"));
    assert_eq!(config.socket, Path::new("/etc/x/r/fenced.sock"));
    let long = format!("socket = \"{}\"\n{text}", "x".repeat(101));
    let error = parse(&Source::new("/etc/x/fenced.toml", long)).unwrap_err().to_string();
    assert!(error.contains("fenced.toml:1:10") && error.contains("is 108 bytes long"), "{error}");
}

#[test]
fn the_shipped_example_is_valid() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../conf/fenced.toml");
    let config = crate::config::load(&path, &registry()).unwrap();
    assert!(config.resources[&db()].plan.certain());
    assert_eq!(config.state_dir, Path::new(DEFAULT_STATE_DIR));
    // The figures of docs/fencing.md.
    assert_eq!(config.fenced_within(&db()), Some(Duration::from_millis(14_500)));
}

#[test]
fn a_plan_takes_its_levels_and_a_kill_more() {
    let kill = Duration::from_millis(500);
    assert_eq!(
        load(EXAMPLE).unwrap().resources[&db()].plan.within(kill),
        Duration::from_millis(500 + 8500 + 5500)
    );
    assert_eq!(Plan { levels: Vec::new() }.within(kill), kill);
}

#[test]
fn a_wrong_key_of_a_back_end_is_one_error_at_its_place() {
    const PROGRAM: &str = "driver = 'command', within = '1s'";
    for (keys, at, cause, hint) in [
        (
            &*format!("fence = [{{ {PROGRAM}, comand = ['/x'] }}]"),
            "comand",
            "unknown key `comand`",
            "`command`?",
        ),
        (
            &format!("fence = [{{ {PROGRAM}, command = '/x hunter2' }}]"),
            "'/x",
            "text is not valid here",
            "list",
        ),
        ("fence = [{ driver = 'reboot', method = 'sysreq' }]", "'sysreq'", "unknown value", "`sysrq`?"),
        ("fence = [{ driver = 'reboot', within = '0s' }]", "'0s'", "cannot be 0", "positive duration"),
        ("fence = [{ within = '1s' }]", "{", "`driver` is required", "add"),
        ("stop = { command = ['/x'] }\nfence = [{ driver = 'reboot' }]", "{", "`within` is required", "add"),
        (
            "stop = { units = 'a', within = '1s' }\nfence = [{ driver = 'reboot' }]",
            "units",
            "unknown key",
            "`unit`?",
        ),
    ] {
        let error = load(&format!("[resource.db]\n{keys}\n")).unwrap_err();
        let [diagnostic] = error.diagnostics() else { panic!("{error}") };
        assert_eq!(diagnostic.line_column(), Some((2, keys.find(at).unwrap() + 1)), "{error}");
        assert!(diagnostic.cause().contains(cause) && diagnostic.advice().unwrap().contains(hint), "{error}");
        assert!(!error.without_text().to_string().contains("hunter2"));
    }
}

#[test]
fn a_level_may_be_written_with_headings_and_dotted_keys() {
    let level = "[resource.db]\nlast-level-may-fail = true\n[[resource.db.fence]]\ndriver = 'agent'\nagent = 'x'\nwithin = '9s'";
    for options in ["options.ip = 'a'", "[resource.db.fence.options]\nip = 'a'"] {
        let config = load(&format!("{level}\n{options}\n")).unwrap();
        assert_eq!(levels::<Agent>(&config.resources[&db()].plan.levels)[0].0.options["ip"], "a");
        assert_eq!(&config.text[config.level_spans[0].key("options.ip").unwrap()], "ip");
    }
}
