//! Finds the crash loop of a unit that is running just now. systemd forgets how a run has ended when it begins the next,
//! so the journal has to tell.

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

/// Without an answer of the journal `until` then, the unit is not in a loop.
pub(super) fn is_in_loop(unit: &Unit, until: Instant) -> bool {
    let is_young = unix_ms().saturating_sub(unit.started_us / 1000) < SETTLED_AFTER_MS;
    unit.restarts as usize >= CRASHES
        && is_young
        && last_ends(&unit.id, until).is_some_and(|ends| is_looping(ends, unix_ms()))
}

fn last_ends(unit: &str, until: Instant) -> Option<Vec<End>> {
    let words = format!(
        "--output=json --reverse --lines={CRASHES} --since=-{HISTORY_S}s _PID=1 UNIT={unit} MESSAGE_ID={FAILED} MESSAGE_ID={SUCCEEDED}"
    );
    let (sender, output) = mpsc::channel();
    thread::Builder::new()
        .spawn(move || sender.send(helper::command("journalctl").args(words.split(' ')).output()))
        .ok()?;
    let output = output.recv_timeout(until.saturating_duration_since(Instant::now()) / 2).ok()?.ok()?;
    let read = |entry: Value| {
        let unix_us: u64 = entry["__REALTIME_TIMESTAMP"].as_str()?.parse().ok()?;
        Some(End { unix_ms: unix_us / 1000, has_failed: entry["MESSAGE_ID"] == FAILED })
    };
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(|entry| read(entry.ok()?)).collect()
}
