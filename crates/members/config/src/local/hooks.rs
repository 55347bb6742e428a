//! `[ticket.NAME]` of `member.toml`: the programs that decide whether this site may acquire and keep a
//! ticket.

use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use sitegate_host::diagnostic::{Diagnostic, Diagnostics, Period, Source, Spanned};

/// The longest limit of a hook, and the longest `check-hold`. A greater value is probably a wrong unit.
const HOOK_MAX: Period = Period::from_secs(3600);
const BEFORE_ACQUIRE_WITHIN_DEFAULT: Period = Period::from_secs(10);
const CHECK_EVERY_DEFAULT: Period = Period::from_secs(10);
const CHECK_WITHIN_DEFAULT: Period = Period::from_secs(5);
const CHECK_FAILURES_DEFAULT: NonZeroU32 = NonZeroU32::new(3).expect("3 is not 0");
const CHECK_HOLD_DEFAULT: Period = Period::from_secs(600);
const CHECK_HOLD_MAX: Period = Period::from_secs(30 * 24 * 3600);
const STOP_DELAY_MAX: Period = Period::from_secs(600);

/// The hooks of one ticket on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalTicket {
    /// The hook that must succeed before this site tries to acquire the ticket.
    pub before_acquire: Option<Hook>,
    /// The health checks that run while this site holds the ticket.
    pub checks: Vec<Check>,
    /// The hook that succeeds at the holder while the standby's copy is current.
    pub in_sync: Option<Hook>,
    /// How long this site declines the ticket after its check has failed.
    pub check_hold: Duration,
    /// The time from the first failed health check of load balancers to a planned stop.
    pub stop_delay: Option<Duration>,
}

impl LocalTicket {
    /// The key `check`, as opposed to a repeated `before-acquire`.
    #[must_use]
    pub fn service_check(&self) -> Option<&Check> {
        self.checks.iter().find(|check| Some(&check.hook) != self.before_acquire.as_ref())
    }

    /// Whether `before-acquire` has `every`, and so must also pass while the ticket is held.
    #[must_use]
    pub fn repeats_before_acquire(&self) -> bool {
        self.checks.iter().any(|check| Some(&check.hook) == self.before_acquire.as_ref())
    }
}

/// A program with its arguments and the time it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hook {
    /// The absolute path of the program, and its arguments.
    pub command: Vec<String>,
    /// The name or id of the user that it runs as; `None` for the daemon's own.
    pub user: Option<String>,
    /// The time limit, after which the program is killed and has failed. Never zero.
    pub within: Duration,
}

/// A health check that runs at intervals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Check {
    /// The check's program.
    pub hook: Hook,
    /// The interval from one start to the next. It is at least the hook's limit.
    pub every: Duration,
    /// How many failures in a row mean that this site cannot keep the ticket.
    pub failures: NonZeroU32,
}

/// A table as written.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct LocalTicketEntry {
    before_acquire: Option<CheckEntry>,
    check: Option<CheckEntry>,
    in_sync: Option<HookEntry>,
    check_hold: Option<Spanned<Period>>,
    stop_delay: Option<Spanned<Period>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckEntry {
    command: Spanned<Vec<String>>,
    user: Option<String>,
    every: Option<Spanned<Period>>,
    within: Option<Spanned<Period>>,
    failures: Option<Spanned<NonZeroU32>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct HookEntry {
    command: Spanned<Vec<String>>,
    user: Option<String>,
    within: Option<Spanned<Period>>,
}

impl LocalTicketEntry {
    pub(super) fn resolve(self, source: &Source, diagnostics: &mut Diagnostics) -> LocalTicket {
        let hold = self.check_hold.as_ref();
        let hold = bounded(hold, CHECK_HOLD_DEFAULT, CHECK_HOLD_MAX, source, diagnostics);
        let mut before_acquire = None;
        let mut checks = Vec::new();
        if let Some(entry) = self.before_acquire {
            let again = entry.every.is_some();
            if let (false, Some(failures)) = (again, &entry.failures) {
                let diagnostic = Diagnostic::at(source, failures.span(), "`failures` without `every`");
                diagnostics.add(
                    diagnostic.hint(
                        "remove `failures`, or set `every` to repeat the check while the ticket is held",
                    ),
                );
            }
            let check = entry.resolve((HOOK_MAX, BEFORE_ACQUIRE_WITHIN_DEFAULT), source, diagnostics);
            before_acquire = Some(check.hook.clone());
            checks.extend(again.then_some(check));
        }
        checks
            .extend(self.check.map(|check| {
                check.resolve((CHECK_EVERY_DEFAULT, CHECK_WITHIN_DEFAULT), source, diagnostics)
            }));
        let stop_delay = self.stop_delay.filter(|delay| !delay.get_ref().get().is_zero());
        if let Some(long) = stop_delay.as_ref().filter(|delay| *delay.get_ref() > STOP_DELAY_MAX) {
            let cause = format!("{} exceeds the limit of {STOP_DELAY_MAX}", long.get_ref());
            let hint = "load balancers usually need a few seconds, as in stop-delay = \"2s\"";
            diagnostics.add(Diagnostic::at(source, long.span(), cause).hint(hint));
        }
        let in_sync = self.in_sync.map(|HookEntry { command, user, within }| Hook {
            within: bounded(within.as_ref(), BEFORE_ACQUIRE_WITHIN_DEFAULT, HOOK_MAX, source, diagnostics),
            command: resolve_command(command, source, diagnostics),
            user,
        });
        LocalTicket {
            before_acquire,
            in_sync,
            checks,
            check_hold: hold,
            stop_delay: stop_delay.map(|it| it.get_ref().get()),
        }
    }
}

impl CheckEntry {
    /// Validates the table. `defaults` are those of `every` and `within`.
    fn resolve(
        self,
        (every, within): (Period, Period),
        source: &Source,
        diagnostics: &mut Diagnostics,
    ) -> Check {
        let every = bounded(self.every.as_ref(), every, HOOK_MAX, source, diagnostics);
        let within = bounded(self.within.as_ref(), within, HOOK_MAX, source, diagnostics);
        if within > every {
            let at = self.within.as_ref().or(self.every.as_ref()).map_or(self.command.span(), Spanned::span);
            let cause = format!("a check that may take {within:?} cannot run every {every:?}");
            diagnostics
                .add(Diagnostic::at(source, at, cause).hint("make `every` at least as long as `within`"));
        }
        Check {
            hook: Hook {
                command: resolve_command(self.command, source, diagnostics),
                user: self.user,
                within,
            },
            every,
            failures: self.failures.map_or(CHECK_FAILURES_DEFAULT, Spanned::into_inner),
        }
    }
}

pub(super) fn resolve_command(
    written: Spanned<Vec<String>>,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> Vec<String> {
    let hint = "write the absolute path of a program and its arguments, as in [\"/etc/sitegate/db-ready\", \"--quick\"]";
    let cause = match written.get_ref().first() {
        None => Some("no command".to_owned()),
        Some(program) if !Path::new(program).is_absolute() => {
            Some(format!("`{}` is not an absolute path", program.split(' ').next().unwrap_or_default()))
        }
        Some(_) => None,
    };
    if let Some(cause) = cause {
        diagnostics.add(Diagnostic::at(source, written.span(), cause).hint(hint));
    }
    written.into_inner()
}

/// A period above zero and up to `most`.
pub(super) fn bounded(
    written: Option<&Spanned<Period>>,
    default: Period,
    most: Period,
    source: &Source,
    diagnostics: &mut Diagnostics,
) -> Duration {
    let Some(written) = written else { return default.get() };
    let period = *written.get_ref();
    if period.get().is_zero() || period > most {
        let hint = format!("write more than 0 and at most {most}; the default is {default}");
        diagnostics
            .add(Diagnostic::at(source, written.span(), format!("{period} is out of range here")).hint(hint));
    }
    period.get()
}
