//! How a container's runs have ended. Docker resets the exit code at each start, but keeps its last few hundred
//! events.

use std::io;

use serde_json::Value;
use sitegate_host::clock::unix_ms;

use super::docker::Docker;
use crate::backends::crash_loop::{End, HISTORY_S};

/// The recent ends of the container `id`.
pub(super) fn last_ends(docker: Docker, id: &str) -> Vec<End> {
    let events = since(docker, id, unix_ms().saturating_sub(HISTORY_S * 1000)).unwrap_or_default();
    let read = |event: &Value| {
        Some(End {
            unix_ms: event["timeNano"].as_u64()? / 1_000_000,
            has_failed: event["Actor"]["Attributes"]["exitCode"].as_str()? != "0",
        })
    };
    events.iter().filter(|it| it["Action"] == "die").filter_map(read).collect()
}

/// Whether the run that began at `started_ms` has ended without a signal from Docker. `None` if Docker has
/// restarted since.
pub(super) fn has_ended_by_itself(docker: Docker, id: &str, started_ms: u64) -> io::Result<Option<bool>> {
    Ok(since(docker, id, started_ms)?.first().map(|first| first["Action"] == "die"))
}

/// The container's signals and ends from `since_ms` until now.
fn since(docker: Docker, id: &str, since_ms: u64) -> io::Result<Vec<Value>> {
    let options = period(since_ms, unix_ms()).into_iter().chain([format!("--filter=container={id}")]);
    docker.read(&["events", "--filter=event=die", "--filter=event=kill", "--format={{json .}}"], options)
}

/// The options for the events up to and including the millisecond `now_ms`.
///
/// Docker cuts a relative time such as `0s` down to whole seconds, which would omit the newest events. It refuses a
/// period that ends before it begins, as after a step of the clock.
fn period(since_ms: u64, now_ms: u64) -> [String; 2] {
    [("since", since_ms.min(now_ms)), ("until", now_ms + 1)]
        .map(|(name, ms)| format!("--{name}={}.{:03}000000", ms / 1000, ms % 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_includes_the_present_second_and_never_runs_backwards() {
        assert_eq!(period(9_050, 9_600), ["--since=9.050000000", "--until=9.601000000"]);
        assert_eq!(period(70_000, 9_999), ["--since=9.999000000", "--until=10.000000000"]);
    }
}
