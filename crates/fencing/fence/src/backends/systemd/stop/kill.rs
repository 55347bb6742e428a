//! Decides which processes of a unit a fence may kill without breaking its stop commands.

use std::time::Duration;

use crate::backends::engine::Containers;
use crate::backends::systemd::members::Unit;

/// How much of its time limit a stop has used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    /// The first half: starts may finish, and `ExecStop=` may end the unit's processes itself.
    Patient,
    /// The third quarter: `ExecStop=` no longer waits for processes, which are killed under it.
    Pressing,
    /// The last quarter: processes are killed even where that makes systemd skip `ExecStop=`.
    Last,
}

impl Phase {
    pub(super) fn after(elapsed: Duration, within: Duration) -> Self {
        match elapsed {
            _ if elapsed < within / 2 => Self::Patient,
            _ if elapsed < within * 3 / 4 => Self::Pressing,
            _ => Self::Last,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kill {
    Nothing,
    /// Only the container. Podman's stop command waits for conmon to report its end.
    Container,
    /// Everything but a stop command, or `umount` or `swapoff`, and its descendants.
    AllButStopCommand,
    All,
}

impl Kill {
    pub(super) fn of(unit: &Unit, phase: Phase) -> Self {
        if unit.needs_only_kill() || unit.is_inactive() || unit.sub.starts_with("final-") {
            return Self::All;
        }
        if unit.containers == Containers::InGroup && phase < Phase::Last {
            return Self::Container;
        }
        let from = match (unit.active.as_str(), unit.sub.as_str()) {
            _ if !unit.teardown.may_be_skipped() => Phase::Patient,
            ("deactivating", "stop") => Phase::Pressing,
            ("deactivating", _) => Phase::Patient,
            _ => Phase::Last,
        };
        if phase >= from { Self::AllButStopCommand } else { Self::Nothing }
    }
}

/// The process that is stopping the unit, if one is.
pub(super) fn stop_command(unit: &Unit) -> Option<i32> {
    let runs = matches!(unit.sub.as_str(), "stop" | "stop-pre" | "stop-post" | "unmounting" | "deactivating");
    i32::try_from(unit.control_pid).ok().filter(|pid| runs && *pid != 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backends::systemd::teardown::tests::with;
    use crate::backends::systemd::teardown::{Outcome, Teardown};

    #[test]
    fn stop_commands_are_never_killed_and_get_their_turn_first() {
        use Kill::{All, AllButStopCommand as Rest, Nothing};
        let stop = |setting| with(setting, Outcome::Unrecorded);
        for (id, teardown, active, sub, kills, spared) in [
            ("a.service", Teardown::default(), "active", "running", [All; 3], false),
            ("a.service", with("ExecStop", Outcome::Irrelevant), "active", "running", [All; 3], false),
            ("a.service", stop("ExecStop"), "active", "running", [Nothing, Nothing, Rest], false),
            ("a.service", stop("ExecStop"), "deactivating", "stop", [Nothing, Rest, Rest], true),
            ("a.service", stop("ExecStop"), "deactivating", "stop-sigterm", [Rest; 3], false),
            ("a.service", stop("ExecStop"), "deactivating", "final-sigterm", [All; 3], false),
            ("a.service", stop("ExecStop"), "failed", "failed", [All; 3], false),
            ("a.service", stop("ExecStopPost"), "active", "running", [Rest; 3], false),
            ("a.service", stop("ExecStopPost"), "deactivating", "stop-post", [Rest; 3], true),
            ("a.socket", stop("ExecStopPre"), "deactivating", "stop-pre", [Rest; 3], true),
            ("a.mount", Teardown::default(), "deactivating", "unmounting", [Rest; 3], true),
            ("a.swap", Teardown::default(), "deactivating", "deactivating", [Rest; 3], true),
        ] {
            let [id, active, sub] = [id, active, sub].map(str::to_owned);
            let unit = Unit { id, active, sub, teardown, control_pid: 7, ..Unit::default() };
            let phase = |seconds| Phase::after(Duration::from_secs(seconds), Duration::from_secs(8));
            assert_eq!([3, 4, 6].map(|seconds| Kill::of(&unit, phase(seconds))), kills, "{unit:?}");
            assert_eq!(stop_command(&unit), spared.then_some(7), "{unit:?}");
        }
    }
}
