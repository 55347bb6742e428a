//! How hooks are launched, the built-in back end for a command, and a service that is left to the operator.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use sitegate_host::process;
use sitegate_test_support::formation::{Formation, Setup};
use sitegate_test_support::process::Process;
use sitegate_test_support::wait::wait_for;

/// `db` is a command that leads its own process group, and whose child needs a moment to end after SIGTERM.
fn with_command(more: &str) -> Formation {
    let resources = format!(
        r#"monitor-every = "200ms"
kill-within = "1500ms" # long enough for a busy machine
[resource.db]
start = {{ within = "20s", process = '''
  cd {{host}}; echo $$ >main; env >environment; echo >>starts
  timeout 600 sh -c 'trap "sleep 0.3; touch clean; exit" TERM; touch ready; while :; do sleep 0.1; done' ''' }}
stop = {{ process = true, within = "20s" }}
status = {{ process = true, within = "20s" }}
{more}
fence = []
unfenced = true
"#
    );
    let formation =
        Formation::start_with(Setup { resources: resources.replace('\n', "\r\n"), ..Setup::default() });
    wait_for("the command", || formation.path("paris/ready").exists().then_some(()));
    formation.ok("paris", "grant db --site paris --wait-started");
    formation
}

fn read(formation: &Formation, name: &str) -> String {
    fs::read_to_string(formation.path(name)).unwrap_or_default()
}

fn main_process(formation: &Formation) -> i32 {
    read(formation, "paris/main").trim().parse().unwrap()
}

fn kill_service(formation: &Formation) {
    kill_process(Pid::from_raw(main_process(formation)).unwrap(), Signal::KILL).unwrap();
}

#[test]
fn all_processes_of_a_command_get_sigterm_and_no_helper_shows_its_name() {
    let formation = with_command("");
    let watcher = process::stat(main_process(&formation)).unwrap().parent;
    for helper in [watcher, process::stat(watcher).unwrap().parent] {
        let line = fs::read_to_string(format!("/proc/{helper}/cmdline")).unwrap();
        assert!(
            line.starts_with("sitegate-fenced") && !line.contains("db") && !line.contains("timeout"),
            "{line:?}"
        );
    }
    assert!(!read(&formation, "paris/environment").contains("SITEGATE_ARGUMENT"));
    formation.ok("paris", "move db --to lyon");
    assert!(formation.path("paris/clean").exists());
}

#[test]
fn the_downtime_of_a_failover_counts_from_when_the_service_last_ran() {
    let formation = with_command("failover-after = \"3s\"");
    kill_service(&formation);
    let seconds: f64 = wait_for("the failover", || {
        formation
            .ok("lyon", "history db")
            .split_once("down for ")?
            .1
            .trim_prefix("at least ")
            .split(' ')
            .next()?
            .parse()
            .ok()
    });
    assert!((3.0..100.0).contains(&seconds), "{seconds}");
}

#[test]
fn a_dead_command_shows_its_exit_code() {
    let formation = with_command("failover-after = \"1h\"");
    kill_service(&formation);
    formation.wait_until("lyon", "the code", |it| it["problems"].to_string().contains("with exit code 137"));
    formation.ok("paris", "move db --to lyon");
}

#[test]
fn an_unmanaged_service_is_restarted_only_after_resume() {
    let formation = with_command("failover-after = \"100ms\"");
    assert!(formation.ok("lyon", "pause db --unmanaged").contains("leaves the service to you"));
    formation.wait_until("paris", "the pause", |status| status["tickets"][0]["unmanaged"] == true);
    kill_service(&formation);
    wait_for("the request", || read(&formation, "paris/log").contains("requesting a failover").then_some(()));
    formation.wait_until("lyon", "the problem", |status| {
        status["problems"].to_string().contains("nothing restarts it")
    });
    formation.ok("lyon", "pause db --unmanaged");
    assert_eq!(read(&formation, "paris/starts"), "\n");
    formation.ok("lyon", "resume db");
    assert!(!formation.ok("lyon", "attr list db --site paris").contains("unmanaged"));
    wait_for("the restart at paris", || (read(&formation, "paris/starts") == "\n\n").then_some(()));
}

#[test]
fn the_fence_daemon_launches_the_checks_that_member_toml_has() {
    let hooks = r#"[ticket.db]
before-acquire = { command = ["/bin/sh", "-c", "echo \"$(cat /proc/$PPID/comm) $BOOTH_TICKET [$SITEGATE_TOKEN]\" >{host}/seen"] }
"#;
    let formation = Formation::start_with(Setup { hooks: hooks.to_owned(), ..Setup::default() });
    assert_eq!(read(&formation, "paris/seen"), "fenced-keeper db []\n");

    let marker = formation.path("chosen").display().to_string();
    let request = serde_json::json!({
        "id": 1, "op": "run-check", "number": 1, "resource": "db", "token": 0, "reason": "check",
        "command": ["/bin/touch", marker], "program": "/bin/touch", "user": null, "within_ms": 5000,
    });
    let mut socket =
        std::os::unix::net::UnixStream::connect(formation.path("paris/fence-run/fenced.sock")).unwrap();
    std::io::Write::write_all(&mut socket, format!("{request}\n").as_bytes()).unwrap();
    let reply = std::io::BufRead::lines(std::io::BufReader::new(&socket)).next().unwrap().unwrap();
    assert!(reply.contains("does not have this hook") && !formation.path("chosen").exists(), "{reply}");
}

#[test]
fn a_hangup_during_the_start_does_not_end_a_member() {
    let mut formation = Formation::start();
    formation.kill("tiebreak");
    let lock = fs::File::open(formation.path("tiebreak/state/lock")).unwrap();
    lock.lock().unwrap();
    let mut command = formation.daemon("tiebreak", "sitegate-arbitrator");
    let member = Process::logging(&mut command, &formation.path("tiebreak/log"));
    // The member cannot install its own handler until it has the lock.
    wait_for("the member to catch SIGHUP", || {
        let status = fs::read_to_string(format!("/proc/{}/status", member.0.id())).ok()?;
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
        (u64::from_str_radix(caught.trim(), 16).ok()? & 1 == 1).then_some(())
    });
    member.hang_up();
    drop(lock);
    wait_for("the member", || (formation.run("tiebreak", "status").code == Some(0)).then_some(()));
}

#[test]
fn a_ticket_is_starting_until_its_check_first_passes() {
    let hooks = r#"[ticket.db]
check = { command = ["/bin/sh", "-c", "cd {host}; echo >>checks; test ! -e closed"], every = "1s", within = "1s", failures = 600 }
"#;
    let formation = Formation::start_with(Setup { hooks: hooks.to_owned(), ..Setup::default() });
    std::fs::write(formation.path("lyon/closed"), "").unwrap();
    formation.ok("paris", "move db --to lyon --no-wait");
    wait_for("three failed checks", || {
        std::fs::read(formation.path("lyon/checks")).ok().filter(|it| it.len() >= 3)
    });
    formation.wait_until("paris", "the state", |status| status["tickets"][0]["service"] == "starting");
    std::fs::remove_file(formation.path("lyon/closed")).unwrap();
    formation.wait_until("paris", "the start", |status| status["tickets"][0]["service"] == "running");
}
