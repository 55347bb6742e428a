//! `--command`: a shell command that runs in the foreground.
//!
//! The command's parent holds a lock, which tells the hooks whether it runs: unlike a process id, a lock ends with its holder. As under
//! systemd, the command ignores no signals, and its other processes are killed when it ends.

use sitegate_host::diagnostic::{Period, Rejected};
use sitegate_host::text::is_control;

use super::kind::{Gate, Kind, kill_within, quoted};

pub(super) const KIND: Kind = Kind {
    flag: "command",
    value_name: "COMMAND",
    what: "a shell command that runs in the foreground, as root",
    parse,
    fence_within: kill_within,
    spans_nodes: false,
    // Nothing restarts the command.
    failover_after: Some(Period::from_secs(1)),
    terms: String::new,
    hooks,
    level,
    checks: |_| String::new(),
    preparation: |gate| format!("install what `{}` needs", gate.subject),
    obstacles: |_, _| Vec::new(),
    agent: None,
    usual_subject: None,
    on_nodes: None,
};

fn parse(text: &str) -> Result<String, Rejected> {
    if text.trim().is_empty() || text.contains(is_control) {
        return Err(Rejected::new(
            "the command must be one line of text",
            "put longer commands into a script",
        ));
    }
    Ok(text.trim().to_owned())
}

fn hooks(Gate { ticket, subject, .. }: &Gate<'_>) -> String {
    hooks_with(&format!("/run/sitegate-{}.lock", ticket.replace('/', ":")), subject)
}

fn hooks_with(lock: &str, command: &str) -> String {
    let (lock, command) = (quoted(lock), quoted(command));
    format!(
        r#"# Runs the command ($1) in the background, and fails if it ends within a second. Its parent holds a lock ($0) meanwhile.
start = {{ within = "10s", command = ["/bin/sh", "-ec", '''
  (umask 077; : >>"$0"); exec 9>>"$0"; flock -w 2 9 || exit 0
  setsid -f /bin/sh -c 'trap : TERM; echo $$ >"$1"; shift; (trap : TERM; eval "$0") 9>&-; kill -KILL 0' "$1" "$0" </dev/null
  exec 9>&-; sleep 1; ! flock -ns "$0" true
''', {lock}, {command}] }}
# A clean stop with SIGTERM, before a move, revoke or standby. The site keeps its lease meanwhile.
stop = {{ within = "1m", command = ["/bin/sh", "-c", '''
  umask 077; flock -ns "$0" true || {{ kill -TERM "-$(cat "$0")"; flock -s "$0" true; }}
''', {lock}] }}
# The health check: exits with 0 while the lock is held, and otherwise with 3.
status = {{ within = "5s", command = ["/bin/sh", "-c", 'umask 077; flock -ns -E 0 "$0" sh -c "exit 3"', {lock}] }}
"#
    )
}

fn level(Gate { fence_within, .. }: &Gate<'_>) -> String {
    format!(
        r#"  # The fence daemon kills the command's processes by itself. If the command hands work to systemd or a container engine,
  # stop that work here.
  {{ driver = "command", command = ["/bin/true"], within = "{fence_within}" }},
"#
    )
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use rustix::process::{Pid, Signal, kill_process};
    use sitegate_test_support::wait::wait_for;

    use super::*;

    #[test]
    fn a_child_that_survives_does_not_count_as_the_command() {
        let dir = tempfile::tempdir().unwrap();
        let (lock, pid) = (dir.path().join("lock"), dir.path().join("pid"));
        let command = format!("sleep 600 & sh -c 'echo $$ >{}; exec sleep 600'", pid.display());
        let hooks: toml_edit::DocumentMut = hooks_with(lock.to_str().unwrap(), &command).parse().unwrap();
        let run = |hook: &str| {
            let mut words =
                hooks[hook]["command"].as_array().unwrap().iter().map(|word| word.as_str().unwrap());
            Command::new(words.next().unwrap()).args(words).status().unwrap().code()
        };
        assert_eq!((run("start"), run("status")), (Some(0), Some(0)));
        let main = wait_for("its process id", || std::fs::read_to_string(&pid).ok()?.trim().parse().ok());
        kill_process(Pid::from_raw(main).unwrap(), Signal::KILL).unwrap();
        wait_for("the status to fail", || (run("status") == Some(3)).then_some(()));
    }
}
