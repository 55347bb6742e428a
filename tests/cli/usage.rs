//! `sitegate` as a shell sees it: exit codes, the use of stdout and stderr, and error messages.

use std::path::Path;
use std::process::{Command, Output};

fn sitegate(arguments: &[&str]) -> Output {
    in_home(Path::new("/nonexistent"), arguments)
}

/// Runs `sitegate` without any of this machine's configuration.
fn in_home(home: &Path, arguments: &[&str]) -> Output {
    command(home, arguments).output().unwrap()
}

fn command(home: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sitegate"));
    for variable in ["XDG_CONFIG_HOME", "SITEGATE_SOCKET", "SITEGATE_CERT", "SITEGATE_KEY", "SITEGATE_CA"] {
        command.env_remove(variable);
    }
    command.env("HOME", home).env("SITEGATE_CONFIG", home).args(arguments);
    command
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

/// The error output of a command that must exit with `code` and print nothing on stdout.
fn failure(arguments: &[&str], code: i32) -> String {
    let output = sitegate(arguments);
    let printed = String::from_utf8(output.stderr.clone()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {printed}");
    assert_eq!(stdout(&output), "", "talk goes to standard error");
    printed
}

#[test]
fn every_program_names_the_same_version_and_commit() {
    let line = stdout(&sitegate(&["--version"]));
    let version = line.trim_start_matches("sitegate ").trim_end();
    let commit =
        version.strip_prefix(concat!(env!("CARGO_PKG_VERSION"), " (")).unwrap().trim_end_matches(')');
    assert!(commit == "unknown commit" || u64::from_str_radix(commit, 16).is_ok(), "{line}");
    for name in [
        "sitegate",
        "sitegated",
        "sitegate-arbitrator",
        "sitegate-deputy",
        "sitegate-fenced",
        "sitegate-postgres",
        "sitegate-replica",
    ] {
        let program = Path::new(env!("CARGO_BIN_EXE_sitegate")).with_file_name(name);
        let output = Command::new(program).arg("--version").output().unwrap();
        assert_eq!(stdout(&output), format!("{name} {version}\n"));
    }
}

#[test]
fn help_lists_every_exit_code() {
    let help = stdout(&sitegate(&["--help"]));
    for row in ["  0  success", "  4  timeout or lost connection", "130  Ctrl-C"] {
        assert!(help.contains(row), "{help}");
    }
    let grant = stdout(&sitegate(&["grant", "--help"]));
    assert!(
        grant.contains("Examples:") && grant.contains("Exit codes:") && grant.contains("--no-wait"),
        "{grant}"
    );
}

#[test]
fn a_wrong_command_line_is_2() {
    for line in [
        &["grant"][..],
        &["grant", "db"],
        &["grant", "a b", "--site", "paris"],
        &["status", "--consistent"],
        &["status", "--every", "1s"],
        &["status", "--socket", "/s", "--member", "paris"],
        &["revoke", "db", "--timeout", "soon"],
        &["playground", "--scenario", "none"],
        &["attest-dead", "lyon", "--yes-i-have-seen-it-dead"],
    ] {
        failure(line, 2);
    }
    assert!(failure(&["drill", "db", "--within", "5"], 2).contains("hint: write \"5s\""));
}

#[test]
fn help_lists_the_commands_in_groups() {
    let brief = stdout(&sitegate(&["-h"]));
    assert!(brief.contains("\n  move  ") && !brief.contains("attest-dead"), "{brief}");
    for arguments in [&["--help"][..], &["help"]] {
        let help = stdout(&sitegate(arguments));
        assert!(
            help.contains("\nMonitoring commands:\n  status  ") && help.contains("\nOptions:\n"),
            "{help}"
        );
        assert_eq!(help.matches("\n  attest-dead ").count(), 1, "{help}");
    }
    assert!(failure(&[], 2).contains("\n  move  "));
    assert_eq!(stdout(&sitegate(&["help", "move"])), stdout(&sitegate(&["move", "--help"])));
}

#[test]
fn health_is_unknown_without_an_answer_or_with_a_wrong_command_line() {
    let directory = tempfile::tempdir().unwrap();
    let mute = directory.path().join("sock");
    let _never_answers = std::os::unix::net::UnixListener::bind(&mute).unwrap();
    for (arguments, why) in [
        (&["--socket", "/nonexistent/sock"][..], "cannot connect to /nonexistent/sock"),
        (&["--socket", mute.to_str().unwrap(), "--timeout", "50ms"], "has not answered within 50ms"),
        (&["--member", "localhost"], "needs a certificate"),
        (&["--nonsense"], "unexpected argument '--nonsense'"),
    ] {
        let output = sitegate(&[&["health"], arguments].concat());
        let line = stdout(&output);
        assert_eq!((output.status.code(), line.lines().count()), (Some(3), 1), "{line}");
        assert!(line.starts_with("SITEGATE UNKNOWN: ") && line.contains(why), "{line}");
        let output = sitegate(&[&["health", "--json"], arguments].concat());
        let json: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
        assert_eq!((output.status.code(), &json["state"]), (Some(3), &"unknown".into()));
    }
}

#[test]
fn attest_dead_needs_a_terminal_or_its_flag() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sitegate"));
    command.args(["attest-dead", "lyon", "--reason", "seen"]).stdin(std::process::Stdio::null());
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8(output.stderr).unwrap().contains("--yes-i-have-seen-it-dead"));
}

#[test]
fn missing_daemon_exits_with_3() {
    for line in [&["status"][..], &["grant", "db", "--site", "paris"], &["explain", "db"], &["reload"]] {
        let printed = failure(&[line, &["--socket", "/nonexistent/sock"]].concat(), 3);
        assert!(printed.starts_with("error: cannot connect to /nonexistent/sock: "), "{printed}");
        assert!(printed.contains("\nhint: "), "{printed}");
    }
    let printed = failure(&["fence", "status", "--fenced-socket", "/nonexistent/sock"], 3);
    assert!(printed.contains("cannot connect to sitegate-fenced at /nonexistent/sock"), "{printed}");
    let printed = failure(&["fence", "test", "--fenced-socket", "/nonexistent/sock"], 3);
    assert!(printed.contains("cannot connect to sitegate-fenced at /nonexistent/sock"), "{printed}");
}

#[test]
fn the_socket_is_the_one_of_the_configuration() {
    let home = tempfile::tempdir().unwrap();
    let printed = String::from_utf8(in_home(home.path(), &["status"]).stderr).unwrap();
    assert!(printed.contains("/run/sitegate/sitegate.sock"), "{printed}");
    let member = "name = \"paris\"\nsocket = \"here.sock\"\n[tls]\nca = \"a\"\ncert = \"b\"\nkey = \"c\"\n";
    std::fs::write(home.path().join("member.toml"), member).unwrap();
    let printed = String::from_utf8(in_home(home.path(), &["status"]).stderr).unwrap();
    assert!(printed.contains(&format!("{}/here.sock", home.path().display())), "{printed}");
}

#[test]
fn a_member_from_afar_needs_a_certificate() {
    let printed = failure(&["status", "--member", "localhost"], 5);
    assert!(printed.contains("sitegate pki issue --operator NAME"), "{printed}");
}

#[test]
fn an_invalid_configuration_is_5() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("formation.toml"), "formation = \"acme\"\nheartbeet = \"1s\"\n")
        .unwrap();
    let printed = failure(&["check", &directory.path().to_string_lossy()], 5);
    assert!(printed.contains("formation.toml:2:1") && printed.contains("hint: "), "{printed}");
    let printed = failure(&["init", "--config", &directory.path().to_string_lossy()], 5);
    assert!(printed.contains("member.toml"), "{printed}");
}

#[test]
fn completions_are_for_the_shell_that_was_named() {
    let script = stdout(&sitegate(&["completions", "bash"]));
    assert!(script.contains("attest-dead") && script.contains("complete -F"));
    failure(&["completions", "cmd.exe"], 2);
}

#[test]
fn completions_offer_no_internal_command() {
    for shell in ["bash", "zsh", "fish"] {
        let script = stdout(&sitegate(&["completions", shell]));
        for internal in ["run-joined", "on-host", "playground-writer", "edit-site"] {
            assert!(!script.contains(internal), "{shell} offers {internal}");
        }
        assert!(script.contains("version") && script.contains("yes-i-have-seen-it-dead"), "{shell}");
    }
}

#[test]
fn the_configuration_of_the_install_guide_is_good() {
    let guide = include_str!("../../docs/install.md");
    let blocks: Vec<&str> =
        guide.split("```toml\n").skip(1).map(|block| block.split("```").next().unwrap()).collect();
    let directory = tempfile::tempdir().unwrap();
    for (name, block) in ["formation.toml", "member.toml", "fenced.toml"].iter().zip(&blocks) {
        std::fs::write(directory.path().join(name), block).unwrap();
    }
    assert_eq!(blocks.len(), 3);
    let output = sitegate(&["check", &directory.path().to_string_lossy(), "--json"]);
    let printed = String::from_utf8(output.stderr.clone()).unwrap();
    assert_eq!(output.status.code(), Some(0), "{printed}");
    let checked: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!((&checked["me"], &checked["tickets"][0]["name"]), (&"paris".into(), &"db".into()));
}

const MEMBERS: &str = include_str!("../../crates/members/member/tests/acme.toml");

#[test]
fn the_exit_code_does_not_depend_on_a_reader() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    write("formation.toml", &format!("{MEMBERS}[ticket.db]\nacquire-after = \"1s\"\n"));
    write("fenced.toml", "[resource.db]\nfence = [{ driver = \"reboot\", within = \"5s\" }]\n");
    let path = directory.path().to_str().unwrap();
    let pki = directory.path().join("pki");
    for (arguments, code) in [
        (&["check", path][..], 5),
        (&["status", "--socket", "/nonexistent/sock"], 3),
        (&["pki", "init", "--formation", path, "--out", pki.to_str().unwrap()], 0),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = command(directory.path(), arguments);
        let status = command.stdout(writer.try_clone().unwrap()).stderr(writer).status().unwrap();
        assert_eq!(status.code(), Some(code), "{arguments:?}");
    }
}

#[test]
fn input_without_an_end_gets_a_short_refusal() {
    for (arguments, code, limit) in [
        (&["check", "/dev/zero"][..], 5, "4 MiB"),
        (&["simulate", "/dev/zero"], 5, "4 MiB"),
        (&["import", "booth", "/dev/zero"], 5, "4 MiB"),
        (&["pki", "show", "/dev/zero"], 5, "1 MiB"),
        (&["verify", "/dev/zero"], 9, "32 MiB"),
    ] {
        let printed = failure(arguments, code);
        assert!(printed.contains(limit) && printed.len() < 500, "{arguments:?}: {printed}");
    }
    assert!(failure(&["revoke", &"x".repeat(100_000)], 2).len() < 5000);
}

#[test]
fn a_flood_of_errors_gets_a_short_refusal() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let addresses = format!("[{}]", "\"a\",".repeat(10_000));
    for (command, text) in [
        (&["import", "booth"][..], "junk = 1\n".repeat(10_000)),
        (&["check"], MEMBERS.replace("[\"lyon.example.net\"]", &addresses)),
        (&["check"], format!("{} = 1\n", "k".repeat(100_000))),
    ] {
        std::fs::write(&file, text).unwrap();
        let printed = failure(&[command, &[file.path().to_str().unwrap()]].concat(), 5);
        assert!(printed.len() < 20_000, "{command:?}: {} bytes", printed.len());
    }
}

#[test]
fn an_import_can_be_repeated_but_overwrites_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let conf = directory.path().join("booth.conf");
    let out = directory.path().join("out");
    std::fs::write(&conf, "site = 192.0.2.1\nsite = 192.0.2.2\narbitrator = 192.0.2.3\nticket = db\n")
        .unwrap();
    let import = ["import", "booth", conf.to_str().unwrap(), "--out", out.to_str().unwrap()];
    failure(&import, 0);
    assert!(failure(&import, 0).contains("nothing was changed"));
    let edited = out.read_dir().unwrap().next().unwrap().unwrap().path().join("member.toml");
    std::fs::write(&edited, "# edited").unwrap();
    failure(&import, 7);
    assert_eq!(std::fs::read_to_string(edited).unwrap(), "# edited");
}
