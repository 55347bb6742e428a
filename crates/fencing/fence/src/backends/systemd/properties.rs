//! A unit, read from its D-Bus properties (org.freedesktop.systemd1(5)). A property that a proof depends on
//! has no default.

use std::collections::{BTreeSet, HashMap};

use sitegate_backend::drivers::systemd::kind;
use zbus::{OwnedVariant, Variant};

use super::members::Unit;
use super::signals::Service;
use super::teardown::{Outcome, StopCommand, Teardown};
use crate::backends::engine::Containers;

/// The properties that list the units that a unit starts; see `unit_atoms` in systemd's
/// `unit-dependency-atom.c`, also for the next lists. Older versions lack some, and have nothing in their
/// place.
const PULLS: [&str; 5] = ["Requires", "Wants", "BindsTo", "Upholds", "Triggers"];
const PULLED_BY: [&str; 5] = ["RequiredBy", "WantedBy", "BoundBy", "UpheldBy", "TriggeredBy"];
const STOPS: [&str; 5] = ["RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo"];
/// Commands that may set something up.
const START_COMMANDS: [&str; 4] = ["ExecStartPre", "ExecStart", "ExecStartPost", "ExecReload"];
/// `CLD_EXITED` of waitid(2): the process was not ended by a signal.
const EXITED: i32 = 1;
/// `CLD_KILLED` and `CLD_DUMPED`.
const KILLED: i32 = 2;
const DUMPED: i32 = 3;
/// The names of signals, by number (signal(7)).
const SIGNALS: &str = "0 HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU \
                       XFSZ VTALRM PROF WINCH IO PWR SYS";

/// The flag for the prefix `-`.
pub(super) const IGNORE_FAILURE: &str = "ignore-failure";

/// A program, its arguments from the zeroth on, and its flags, as in `ExecStartEx`.
pub(super) type CommandLine = (String, Vec<String>, Vec<String>);

/// The properties of all interfaces of one unit.
#[derive(Debug)]
pub(super) struct Properties(pub(super) HashMap<String, OwnedVariant>);

impl Properties {
    /// The unit; `None` if a property is missing or has an unknown type.
    pub(super) fn unit(&self) -> Option<Unit> {
        let id = self.text("Id")?;
        let has_processes = matches!(kind(&id), "service" | "socket" | "mount" | "swap" | "scope");
        let Variant::U32(job) = fields(self.get("Job")?)?.first()? else { return None };
        let containers = self.containers();
        Some(Unit {
            containers,
            load: self.text("LoadState")?,
            active: self.text("ActiveState")?,
            sub: self.text("SubState")?,
            job: *job,
            cgroup: self.text("ControlGroup").or_else(|| (!has_processes).then(String::new))?,
            main_pid: self.get("MainPID").and_then(|pid| u32::try_from(pid).ok()).unwrap_or(0),
            control_pid: self.get("ControlPID").and_then(|pid| u32::try_from(pid).ok()).unwrap_or(0),
            pulls: self.names(&PULLS),
            triggers: self.names(&["Triggers"]),
            pulled_by: self.names(&PULLED_BY),
            stops: self.names(&STOPS),
            may_be_inactive: self.may_be_inactive(),
            main_exit: self.main_exit(),
            restarts: self.get("NRestarts").and_then(|count| count.try_into().ok()).unwrap_or(0),
            started_us: self.time_us("ExecMainStartTimestamp").unwrap_or(0),
            planned_exits: self.planned_exits(),
            has_planned_exit: self.has_planned_exit() == Some(true),
            teardown: self.teardown(kind(&id), containers)?,
            id,
        })
    }

    fn may_be_inactive(&self) -> bool {
        let is = |name, value: &str| self.text(name).is_some_and(|text| text == value);
        let is_not = |name| self.get(name) == Some(&Variant::Bool(false));
        // The result is also false for a unit whose conditions were never evaluated.
        let was_evaluated = self.get("ConditionTimestampMonotonic") != Some(&Variant::U64(0));
        is("Type", "oneshot") && is_not("RemainAfterExit")
            || !self.names(&["TriggeredBy"]).is_empty()
            || is_not("ConditionResult") && was_evaluated
            || is("Result", "exec-condition")
    }

    fn containers(&self) -> Containers {
        let line = |command: Command| command.words.join(" ");
        let starts =
            ["ExecStartPre", "ExecStart", "ExecStartPost"].into_iter().filter_map(|it| self.commands(it));
        let removals =
            self.commands("ExecStopPost").into_iter().flatten().filter(|command| !command.may_fail);
        Containers::of(&Vec::from_iter(starts.flatten().map(line)), &Vec::from_iter(removals.map(line)))
    }

    fn teardown(&self, kind: &str, containers: Containers) -> Option<Teardown> {
        let (settings, timeout): (&[&'static str], _) = match kind {
            "service" => (&["ExecStop", "ExecStopPost"], "TimeoutStopUSec"),
            "socket" => (&["ExecStopPre", "ExecStopPost"], "TimeoutUSec"),
            _ => (&[], ""),
        };
        let mut commands = Vec::new();
        let main = self.commands("ExecStart").unwrap_or_default();
        let pid_file = self.text("PIDFile").unwrap_or_default();
        for &setting in settings {
            let timeout_us = u64::try_from(self.get(timeout)?).ok()?;
            for command in self.commands(setting)? {
                let outcome = match &main[..] {
                    _ if containers == Containers::InGroup && command.program.ends_with("/podman") => {
                        Outcome::Irrelevant
                    }
                    [server]
                        if Service { main: &server.words, pid_file: &pid_file }
                            .is_only_signalled_by(&command.words) =>
                    {
                        Outcome::Irrelevant
                    }
                    _ => command.outcome(timeout_us, &self.success_codes()),
                };
                commands.push(StopCommand { setting, program: command.program, outcome });
            }
        }
        let mut starts = START_COMMANDS.iter().filter_map(|setting| self.commands(setting)).flatten();
        let is = |name| self.get(name) == Some(&Variant::Bool(true));
        Some(Teardown {
            commands,
            has_started: starts.any(|command| command.began_us != 0),
            failed_at_once: self.has_failed_at_once(),
            failure: self
                .text("Result")
                .filter(|result| !matches!(result.as_str(), "success" | "exec-condition")),
            forgets_failure: self.text("CollectMode").is_some_and(|mode| mode != "inactive"),
            remains: is("RemainAfterExit"),
            weak_kill_mode: self
                .text("KillMode")
                .filter(|mode| !matches!(mode.as_str(), "control-group" | "mixed")),
            detaches: kind == "automount" || is("LazyUnmount"),
            kill_is_enough: false,
        })
    }

    /// systemd erases the records of commands at each automatic restart, so they show nothing about earlier
    /// attempts.
    fn has_failed_at_once(&self) -> bool {
        let [before, main] =
            ["ExecStartPre", "ExecStart"].map(|setting| self.commands(setting).unwrap_or_default());
        let has_failed =
            |first: &Command| matches!(first.outcome(0, &self.success_codes()), Outcome::Failed(_));
        self.get("NRestarts") == Some(&Variant::U32(0))
            && before.first().is_some_and(has_failed)
            && before.iter().skip(1).chain(&main).all(|command| command.began_us == 0)
    }

    /// The first of its `ExecStart=` commands that has not succeeded, and how it went.
    pub(super) fn start_failure(&self) -> Option<String> {
        let Some(commands) = self.commands("ExecStart") else {
            return Some("a command is unknown".to_owned());
        };
        commands.iter().find_map(|command| match command.outcome(0, &self.success_codes()) {
            Outcome::Succeeded => None,
            Outcome::Failed(how) => Some(format!("{} {how}", command.program)),
            Outcome::Unrecorded | Outcome::Irrelevant => {
                Some(format!("{} is not known to have run", command.program))
            }
        })
    }

    /// The program, the arguments and the flags of each command of `setting`.
    pub(super) fn command_lines(&self, setting: &str) -> Option<Vec<CommandLine>> {
        let texts = |value: &Variant<'_>| elements(value)?.map(text).collect::<Option<Vec<_>>>();
        let read = |value: &Variant<'_>| {
            let [program, arguments, flags, ..] = fields(value)? else { return None };
            let flags = match flags {
                Variant::Bool(may_fail) => Vec::from_iter(may_fail.then(|| IGNORE_FAILURE.to_owned())),
                flags => texts(flags)?,
            };
            Some((text(program)?, texts(arguments)?, flags))
        };
        elements(self.get(&format!("{setting}Ex")).or_else(|| self.get(setting))?)?.map(read).collect()
    }

    /// Whether a setting has an effect; `None` if it has no property, or one whose default does not follow
    /// from its type.
    pub(super) fn is_on(&self, name: &str) -> Option<bool> {
        match self.get(name)? {
            Variant::Bool(is_set) => Some(*is_set),
            Variant::Array(array) => Some(!array.is_empty()),
            other => text(other).map(|text| !matches!(text.as_str(), "" | "no" | "default" | "all" | "null")),
        }
    }

    /// The unit's file and its drop-ins.
    pub(super) fn files(&self) -> impl Iterator<Item = String> {
        self.text("FragmentPath").into_iter().chain(self.names(&["DropInPaths"]))
    }

    /// The ID of the unit's last run, as in `$INVOCATION_ID`.
    pub(super) fn invocation(&self) -> Option<String> {
        let digits = |byte: &Variant<'_>| u8::try_from(byte).ok().map(|byte| format!("{byte:02x}"));
        elements(self.get("InvocationID")?)?.map(digits).collect()
    }

    /// How the unit's main process ended, as in `$EXIT_CODE` and `$EXIT_STATUS`.
    pub(super) fn main_exit(&self) -> Option<(&'static str, String)> {
        let number = |name| i32::try_from(self.get(name)?).ok();
        let status = number("ExecMainStatus")?;
        let signal = || SIGNALS.split(' ').nth(usize::try_from(status).ok()?).map(str::to_owned);
        match number("ExecMainCode")? {
            EXITED => Some(("exited", status.to_string())),
            KILLED => Some(("killed", signal()?)),
            DUMPED => Some(("dumped", signal()?)),
            _ => None,
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&Variant<'static>> {
        self.0.get(name).map(|value| &**value)
    }

    pub(super) fn text(&self, name: &str) -> Option<String> {
        text(self.get(name)?)
    }

    /// The elements of a list of pairs that begin with a text.
    pub(super) fn pairs(&self, name: &str) -> impl Iterator<Item = (String, &Variant<'static>)> {
        let all = self.get(name).and_then(elements).into_iter().flatten().filter_map(fields);
        all.filter_map(|pair| Some((text(pair.first()?)?, pair.get(1)?)))
    }

    /// A time in microseconds, unless the event has never happened.
    pub(super) fn time_us(&self, name: &str) -> Option<u64> {
        u64::try_from(self.get(name)?).ok().filter(|us| *us > 0)
    }

    /// The sources of a list of bind mounts, apart from those that may be missing.
    pub(super) fn required_sources(&self, name: &str) -> impl Iterator<Item = String> {
        let all = self.get(name).and_then(elements).into_iter().flatten().filter_map(fields);
        all.filter(|it| it.get(2) == Some(&Variant::Bool(false))).filter_map(|it| text(it.first()?))
    }

    /// The paths without which a condition or an assertion keeps the unit from starting.
    pub(super) fn required_paths(&self) -> impl Iterator<Item = String> {
        let all =
            ["Conditions", "Asserts"].into_iter().filter_map(|name| elements(self.get(name)?)).flatten();
        all.filter_map(|condition| match fields(condition)? {
            [_, Variant::Bool(false), Variant::Bool(false), path, ..] => {
                text(path).filter(|it| !it.contains('*'))
            }
            _ => None,
        })
    }

    /// The exits that `RestartForceExitStatus=` and `SuccessExitStatus=` name: whether by a signal, and the number.
    fn planned_exits(&self) -> BTreeSet<(bool, i32)> {
        let settings = ["RestartForceExitStatus", "SuccessExitStatus"]
            .into_iter()
            .filter_map(|it| fields(self.get(it)?));
        let lists = settings.flat_map(|both| [false, true].into_iter().zip(both));
        let numbers = |list| elements(list).into_iter().flatten().filter_map(|it| i32::try_from(it).ok());
        lists.flat_map(|(is_signal, list)| numbers(list).map(move |number| (is_signal, number))).collect()
    }

    fn has_planned_exit(&self) -> Option<bool> {
        let number = |name| i32::try_from(self.get(name)?).ok();
        let code = number("ExecMainCode").filter(|code| [EXITED, KILLED].contains(code))?;
        Some(self.planned_exits().contains(&(code == KILLED, number("ExecMainStatus")?)))
    }

    pub(super) fn names(&self, of: &[&str]) -> BTreeSet<String> {
        of.iter().filter_map(|name| elements(self.get(name)?)).flatten().filter_map(text).collect()
    }

    fn commands(&self, setting: &str) -> Option<Vec<Command>> {
        elements(self.get(setting)?)?.map(Command::read).collect()
    }

    /// The exit codes of `SuccessExitStatus=`.
    fn success_codes(&self) -> Vec<i32> {
        let codes = self.get("SuccessExitStatus").and_then(|both| elements(fields(both)?.first()?));
        codes.into_iter().flatten().filter_map(|code| i32::try_from(code).ok()).collect()
    }
}

/// A command of a unit, and its last run.
#[derive(Debug)]
struct Command {
    program: String,
    /// The program, and then its arguments.
    words: Vec<String>,
    /// Whether the command has the prefix `-`.
    may_fail: bool,
    /// When the command began, on the monotonic clock; 0 if systemd has no record.
    began_us: u64,
    ended_us: u64,
    /// `si_code` and `si_status` of waitid(2).
    code: i32,
    status: i32,
}

impl Command {
    fn read(value: &Variant<'_>) -> Option<Self> {
        let [program, argv, may_fail, _, began, _, ended, _, code, status] = fields(value)? else {
            return None;
        };
        Some(Self {
            program: text(program)?,
            words: [program].into_iter().chain(elements(argv)?.skip(1)).map(text).collect::<Option<_>>()?,
            may_fail: may_fail.try_into().ok()?,
            began_us: began.try_into().ok()?,
            ended_us: ended.try_into().ok()?,
            code: code.try_into().ok()?,
            status: status.try_into().ok()?,
        })
    }

    /// The prefix `-` excuses an exit code, but not a command that was cut short.
    fn outcome(&self, timeout_us: u64, success_codes: &[i32]) -> Outcome {
        let Self { may_fail, began_us, ended_us, code, status, .. } = *self;
        if ended_us == 0 {
            Outcome::Unrecorded
        } else if began_us != 0 && timeout_us != 0 && ended_us.saturating_sub(began_us) >= timeout_us {
            Outcome::Failed("timed out".to_owned())
        } else if code != EXITED {
            Outcome::Failed(format!("was killed by signal {status}"))
        } else if status == 0 || may_fail || success_codes.contains(&status) {
            Outcome::Succeeded
        } else {
            Outcome::Failed(format!("exited with code {status}"))
        }
    }
}

pub(super) fn text(value: &Variant<'_>) -> Option<String> {
    <&str>::try_from(value).ok().map(str::to_owned)
}

fn fields<'a, 'v>(value: &'a Variant<'v>) -> Option<&'a [Variant<'v>]> {
    let Variant::Structure(structure) = value else { return None };
    Some(structure.fields())
}

fn elements<'a, 'v>(value: &'a Variant<'v>) -> Option<impl Iterator<Item = &'a Variant<'v>>> {
    let Variant::Array(array) = value else { return None };
    Some(array.iter())
}

#[cfg(test)]
mod tests {
    use super::*;

    type Run = (&'static str, Vec<&'static str>, bool, u64, u64, u64, u64, u32, i32, i32);

    fn service(stop: Vec<Run>) -> Properties {
        let path = zbus::ObjectPath::try_from("/").unwrap();
        let all = [
            ("Id", Variant::from("a.service")),
            ("LoadState", Variant::from("loaded")),
            ("ActiveState", Variant::from("active")),
            ("SubState", Variant::from("running")),
            ("ControlGroup", Variant::from("")),
            ("Job", Variant::from((7_u32, path))),
            ("TimeoutStopUSec", Variant::from(100_u64)),
            ("ExecStop", Variant::from(stop)),
            ("ExecStopPost", Variant::from(Vec::<Run>::new())),
            ("Wants", Variant::from(vec!["b.service", "c.service"])),
            ("BoundBy", Variant::from(vec!["d.service"])),
            ("SuccessExitStatus", Variant::from((vec![5_i32], Vec::<i32>::new()))),
        ];
        Properties(all.map(|(name, value)| (name.to_owned(), OwnedVariant::try_from(value).unwrap())).into())
    }

    #[test]
    fn a_unit_is_read_from_its_properties() {
        let unit = service(vec![]).unit().unwrap();
        assert_eq!((unit.job, unit.teardown), (7, Teardown::default()));
        assert_eq!(unit.pulls, BTreeSet::from(["b.service", "c.service"].map(str::to_owned)));
        assert_eq!(unit.stops, BTreeSet::from(["d.service".to_owned()]));
        assert_eq!(unit.stops, unit.pulled_by);
    }

    #[test]
    fn a_missing_property_is_not_taken_for_an_empty_one() {
        for name in ["Job", "ActiveState", "ControlGroup", "ExecStop", "ExecStopPost"] {
            let mut properties = service(vec![]);
            properties.0.remove(name);
            assert_eq!(properties.unit(), None, "{name}");
        }
    }

    #[test]
    fn a_stop_command_has_succeeded_if_it_exited_in_time_with_an_accepted_code() {
        let failed = |how: &str| Outcome::Failed(how.to_owned());
        for (may_fail, ended_us, code, status, outcome) in [
            (false, 0, 0, 0, Outcome::Unrecorded),
            (false, 20, EXITED, 0, Outcome::Succeeded),
            (false, 20, EXITED, 5, Outcome::Succeeded),
            (true, 20, EXITED, 1, Outcome::Succeeded),
            (false, 20, EXITED, 1, failed("exited with code 1")),
            (true, 20, 2, 9, failed("was killed by signal 9")),
            (true, 110, EXITED, 0, failed("timed out")),
        ] {
            let run = ("/sbin/ip", vec!["ip"], may_fail, 0, 10, 0, ended_us, 42, code, status);
            assert_eq!(service(vec![run]).unit().unwrap().teardown.commands[0].outcome, outcome);
        }
    }
}
