//! Detects the crash loop of a unit that is currently running. systemd forgets how a run has ended when it begins the
//! next, so this reads the journal.

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::thread;

use serde_json::Value;
use sitegate_host::clock::unix_ms;
use tokio::time::Instant;

use super::members::Unit;
use crate::backends::crash_loop::{CRASHES, End, HISTORY_S, SETTLED_AFTER_MS, is_looping};
use crate::helper;

/// `SD_MESSAGE_UNIT_FAILURE_RESULT` and `SD_MESSAGE_UNIT_SUCCESS`.
const FAILED: &str = "d9b373ed55a64feb8242e02dbe79a49c";
const SUCCEEDED: &str = "7ad2d189f7e94e70a38c781354912448";
/// `SD_MESSAGE_UNIT_PROCESS_EXIT`.
const EXITED: &str = "98e322203f7a4ed290d09fe03c09fe15";
/// A run may log the exits of several commands before its end.
const LINES: usize = 8 * CRASHES;

/// Returns false unless the journal answers by `until`.
pub(super) fn is_in_loop(unit: &Unit, until: Instant) -> bool {
    let is_young = unix_ms().saturating_sub(unit.started_us / 1000) < SETTLED_AFTER_MS;
    unit.restarts as usize >= CRASHES
        && is_young
        && last_ends(unit, until).is_some_and(|ends| is_looping(ends, unix_ms()))
}

fn last_ends(unit: &Unit, until: Instant) -> Option<Vec<End>> {
    let words = format!(
        "--output=json --reverse --lines={LINES} --since=-{HISTORY_S}s _PID=1 UNIT={} MESSAGE_ID={FAILED} MESSAGE_ID={SUCCEEDED} MESSAGE_ID={EXITED}",
        unit.id
    );
    let (sender, output) = mpsc::channel();
    thread::Builder::new()
        .spawn(move || sender.send(helper::command("journalctl").args(words.split(' ')).output()))
        .ok()?;
    let output = output.recv_timeout(until.saturating_duration_since(Instant::now()) / 2).ok()?.ok()?;
    let entries: Result<Vec<Value>, _> =
        serde_json::Deserializer::from_slice(&output.stdout).into_iter().collect();
    ends(&entries.ok()?, &unit.planned_exits)
}

/// systemd logs a failure also for an exit that `RestartForceExitStatus=` names.
fn ends(entries: &[Value], planned: &BTreeSet<(bool, i32)>) -> Option<Vec<End>> {
    let is_planned = |exit: &Value| {
        let status = exit["EXIT_STATUS"].as_str().and_then(|it| it.parse().ok());
        exit["COMMAND"] == "ExecStart"
            && status.is_some_and(|it| planned.contains(&(exit["EXIT_CODE"] != "exited", it)))
    };
    let read = |entry: &Value| {
        let unix_us: u64 = entry["__REALTIME_TIMESTAMP"].as_str()?.parse().ok()?;
        let mut run = entries.iter().filter(|it| it["INVOCATION_ID"] == entry["INVOCATION_ID"]);
        Some(End {
            unix_ms: unix_us / 1000,
            has_failed: entry["MESSAGE_ID"] == FAILED && !run.any(is_planned),
        })
    };
    entries.iter().filter(|it| it["MESSAGE_ID"] != EXITED).map(read).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_restart_that_the_unit_asks_for_is_no_crash() {
        let run = |(code, status): (&str, &str)| {
            let id = format!("{code}{status}");
            [
                json!({"MESSAGE_ID": FAILED, "INVOCATION_ID": id, "__REALTIME_TIMESTAMP": "1"}),
                json!({"MESSAGE_ID": EXITED, "INVOCATION_ID": id, "COMMAND": "ExecStart", "EXIT_CODE": code, "EXIT_STATUS": status}),
            ]
        };
        let entries = [("exited", "9"), ("exited", "1"), ("killed", "9")].map(run).concat();
        let ends = ends(&entries, &[(false, 9)].into()).unwrap();
        assert_eq!(Vec::from_iter(ends.iter().map(|it| it.has_failed)), [false, true, true]);
    }
}
