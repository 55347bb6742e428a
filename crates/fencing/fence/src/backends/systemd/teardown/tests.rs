use super::*;

pub(in crate::backends::systemd) fn with(setting: &'static str, outcome: Outcome) -> Teardown {
    let commands = vec![StopCommand { setting, program: "/sbin/ip".to_owned(), outcome }];
    Teardown { commands, ..Teardown::default() }
}

fn failed(teardown: Teardown) -> Teardown {
    Teardown { failure: Some("signal".to_owned()), ..teardown }
}

#[test]
fn a_unit_is_proven_stopped_if_it_has_no_stop_commands_or_all_succeeded() {
    for owed in [false, true] {
        assert_eq!(with("ExecStop", Outcome::Succeeded).verify(owed), Ok(()));
        assert_eq!(failed(with("ExecStopPost", Outcome::Succeeded)).verify(owed), Ok(()), "it was killed");
        assert_eq!(with("ExecStop", Outcome::Unrecorded).verify(owed), Ok(()), "it was stopped and unloaded");
        assert_eq!(Teardown { kill_is_enough: true, ..Teardown::default() }.verify(owed), Ok(()));
    }
    assert_eq!(failed(Teardown::default()).verify(false), Ok(()));
}

#[test]
fn a_stop_command_that_only_signals_need_not_have_run() {
    assert_eq!(failed(with("ExecStop", Outcome::Irrelevant)).verify(true), Ok(()));
}

#[test]
fn a_stop_command_is_run_again_only_if_systemd_skipped_it() {
    let unrecorded = || with("ExecStop", Outcome::Unrecorded);
    assert!(failed(unrecorded()).was_skipped(false));
    assert!(Teardown { has_started: true, ..unrecorded() }.was_skipped(true));
    assert!(!unrecorded().was_skipped(true), "it was stopped and unloaded");
    let mut broken = failed(unrecorded());
    broken.commands.extend(with("ExecStopPost", Outcome::Failed(String::new())).commands);
    assert!(!broken.was_skipped(true));
}

#[test]
fn a_stop_command_that_failed_or_did_not_run_is_no_proof() {
    let broken = || with("ExecStop", Outcome::Failed("exited with code 1".to_owned()));
    let unrecorded = || with("ExecStop", Outcome::Unrecorded);
    let mut only_the_last = failed(unrecorded());
    only_the_last.commands.extend(with("ExecStopPost", Outcome::Succeeded).commands);
    for (teardown, owed, why) in [
        (failed(broken()), false, "ExecStop=/sbin/ip exited with code 1"),
        // After reset-failed.
        (broken(), true, "ExecStop=/sbin/ip exited with code 1"),
        (failed(unrecorded()), false, "failed (signal)"),
        (only_the_last, true, "ExecStop=/sbin/ip is not known to have run"),
        (Teardown { has_started: true, ..unrecorded() }, true, "systemd skipped"),
        (Teardown { forgets_failure: true, ..unrecorded() }, true, "CollectMode"),
        (Teardown { detaches: true, ..Teardown::default() }, true, "lazily"),
        (Teardown::default(), true, "lost its stop commands"),
    ] {
        let error = teardown.verify(owed).unwrap_err().to_string();
        assert!(error.contains(why), "{teardown:?}: {error}");
    }
}
