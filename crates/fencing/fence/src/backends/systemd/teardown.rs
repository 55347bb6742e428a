//! The teardown of a unit: the work of stopping it beyond ending its processes, and whether that work was
//! done.
//!
//! A service address, a DRBD role or a container outlives the unit's processes, and only the unit's stop
//! commands undo it. `inactive` and `failed` do not show that these commands ran: systemd skips `ExecStop=`
//! when the main process fails, when the start fails, and when the stop arrives during a start or a reload
//! (`service_enter_running` and `service_stop` in its service.c).

/// The settings of a unit that decide how it stops, and how its stop commands went since it was last started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Teardown {
    /// `ExecStop=`, `ExecStopPre=` and `ExecStopPost=`.
    pub(super) commands: Vec<StopCommand>,
    /// Whether a start or reload command is on record. `daemon-reload` erases the records of all commands.
    pub(super) has_started: bool,
    /// Whether the unit's only attempt to start ended in the first `ExecStartPre=`.
    pub(super) failed_at_once: bool,
    /// `Result`, unless it is a success.
    pub(super) failure: Option<String>,
    /// `CollectMode=inactive-or-failed`: systemd unloads the failed unit, which then looks cleanly stopped.
    pub(super) forgets_failure: bool,
    /// `RemainAfterExit=yes`.
    pub(super) remains: bool,
    /// `KillMode=`, if it leaves processes running.
    pub(super) weak_kill_mode: Option<String>,
    /// Whether the unit is unmounted lazily, so that its users can keep writing: `LazyUnmount=yes`, and every
    /// automount.
    pub(super) detaches: bool,
    /// Whether the unit is listed in `kill-is-enough`. All other fields are empty then.
    pub(super) kill_is_enough: bool,
}

/// One command that systemd runs to stop a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StopCommand {
    /// The setting that it belongs to.
    pub(super) setting: &'static str,
    /// The command's program. Its arguments are left out, because they may be secret.
    pub(super) program: String,
    pub(super) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// systemd has no record that the command ended.
    Unrecorded,
    /// The command exited in time, with a code that the unit accepts.
    Succeeded,
    /// The outcome does not matter, because the command only ends the unit's own processes.
    Irrelevant,
    /// The command failed in this way.
    Failed(String),
}

/// Why a unit that is down may have left something behind. Each message follows the unit's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Leftover {
    #[error("lost its stop commands while it ran: its unit file was edited, masked or removed")]
    CommandsLost,
    #[error("was unmounted lazily, so its file system may still be in use")]
    Detached,
    #[error("did not stop cleanly: {command} {how}")]
    CommandFailed { command: String, how: String },
    #[error("failed ({failure}), and {command} is not known to have run")]
    UnitFailed { command: String, failure: String },
    #[error("crashed, or was stopped during a start or reload, so systemd skipped {0}")]
    Skipped(String),
    #[error("has CollectMode=inactive-or-failed, and systemd has forgotten how {0} ended")]
    Forgotten(String),
}

impl Teardown {
    /// Whether the unit needs more than the end of its processes to stop.
    pub(super) fn is_needed(&self) -> bool {
        !self.commands.is_empty() || self.detaches
    }

    /// Whether it has commands that systemd runs only if the unit is stopped while it is up and healthy.
    pub(super) fn may_be_skipped(&self) -> bool {
        self.commands.iter().any(|command| command.setting != "ExecStopPost")
    }

    /// Whether it has a stop command that must succeed, and that systemd skips after a crash.
    pub(super) fn depends_on_skippable(&self) -> bool {
        self.commands
            .iter()
            .any(|command| command.setting == "ExecStop" && command.outcome != Outcome::Irrelevant)
    }

    /// Whether a service that is down lacks nothing for a proof but that its unrecorded stop commands run.
    pub(super) fn was_skipped(&self, owed: bool) -> bool {
        let has = |is: fn(&Outcome) -> bool| self.commands.iter().any(|command| is(&command.outcome));
        (self.failure.is_some() || owed && self.has_started)
            && has(|outcome| *outcome == Outcome::Unrecorded)
            && !has(|outcome| matches!(outcome, Outcome::Failed(_)))
    }

    /// Checks the teardown of a unit that is down. `owed`: the unit is known to have been started with a
    /// teardown.
    pub(super) fn verify(&self, owed: bool) -> Result<(), Leftover> {
        if self.kill_is_enough || !owed && self.failure.is_none() {
            return Ok(());
        }
        if !self.is_needed() && owed {
            return Err(Leftover::CommandsLost);
        }
        if self.detaches && owed {
            return Err(Leftover::Detached);
        }
        let Some(StopCommand { setting, program, outcome }) = self
            .commands
            .iter()
            .find(|command| !matches!(command.outcome, Outcome::Succeeded | Outcome::Irrelevant))
        else {
            return Ok(());
        };
        let command = format!("{setting}={program}");
        match (outcome, &self.failure) {
            (Outcome::Failed(how), _) => Err(Leftover::CommandFailed { command, how: how.clone() }),
            (_, Some(failure)) => Err(Leftover::UnitFailed { command, failure: failure.clone() }),
            _ if self.has_started => Err(Leftover::Skipped(command)),
            _ if self.forgets_failure => Err(Leftover::Forgotten(command)),
            // systemd has unloaded it or was reloaded since, and would have remembered a failure.
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
