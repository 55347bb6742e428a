//! Checking what the types alone cannot: everything that is wrong is found at once.

use std::ops::Range;
use std::time::Duration;

use sitegate_host::diagnostic::{Diagnostic, Period, Problems, Source, Spanned};

use super::machine::WatchdogConfig;
use super::spans::LevelSpans;
use crate::systemd::UnitName;

pub(crate) struct Check<'a> {
    pub(crate) source: &'a Source,
    pub(crate) problems: Problems,
    /// What levels that rely on it are held against.
    pub(crate) watchdog: Option<WatchdogConfig>,
    /// The places of the levels read so far.
    pub(crate) level_spans: Vec<LevelSpans>,
}

impl Check<'_> {
    pub(crate) fn problem(&mut self, span: Range<usize>, cause: impl Into<String>, hint: impl Into<String>) {
        self.problems.add(Diagnostic::at(self.source, span, cause).hint(hint));
    }

    pub(crate) fn limit(&mut self, within: &Spanned<Period>) -> Duration {
        if within.get_ref().get().is_zero() {
            self.problem(
                within.span(),
                "a time limit of 0 leaves no time at all",
                "write how long it may take",
            );
        }
        within.get_ref().get()
    }

    pub(crate) fn unit(&mut self, written: &Spanned<String>) -> Option<UnitName> {
        match UnitName::new(written.get_ref()) {
            Ok(unit) => Some(unit),
            Err(why) => {
                let hint =
                    "write the name with its ending, as in \"sitegate-ticket@db.target\" or \"mydb.service\"";
                self.problem(written.span(), why, hint);
                None
            }
        }
    }

    pub(crate) fn command(&mut self, command: Spanned<Vec<String>>) -> Vec<String> {
        match command.get_ref().first() {
            Some(program) if program.starts_with('/') => {}
            Some(program) => {
                // Whatever follows a space was meant as arguments, which may be passwords.
                let program = program.split(' ').next().unwrap_or_default();
                let cause = format!("\"{program}\" is not an absolute path");
                self.problem(
                    command.span(),
                    cause,
                    "write the program's path from / on; there is no shell and no PATH",
                );
            }
            None => self.problem(
                command.span(),
                "an empty command",
                "write [\"/path/to/program\", \"argument\", …]",
            ),
        }
        if command.get_ref().iter().any(|argument| argument.contains('\0')) {
            self.problem(command.span(), "a NUL character in a command", "remove it");
        }
        command.into_inner()
    }
}
