//! The output and the exit code of `sitegate reload`.

use std::fmt::Write as _;

use serde::Serialize;
use sitegate_api::Reloaded;
use sitegate_host::message::{is_printed, printed, unprefixed};
use sitegate_host::reload::{Accepted, Change, Outcome};

use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;
use sitegate_terminal::output::{print, print_json};

pub(super) const FENCE_DAEMON: &str = "sitegate-fenced";
pub(super) const DEPUTY: &str = "sitegate-deputy";

/// The most changes that are printed for a member that reports only phrases.
const PHRASES_MAX: usize = 20;

/// The output of `--json`.
#[derive(Debug, Default, Serialize)]
pub(super) struct Summary {
    /// The member's changes, one phrase each.
    changed: Vec<String>,
    daemons: Vec<Daemon>,
}

/// The result for one daemon.
#[derive(Debug, Serialize)]
pub(super) struct Daemon {
    daemon: &'static str,
    /// `reloaded`, `unchanged`, `pending`, `refused`, `not-running`, `not-reloaded` or `unknown`.
    result: &'static str,
    changes: Vec<Change>,
    pending: Vec<Change>,
    reason: Option<String>,
    #[serde(skip)]
    exit: Option<Exit>,
    #[serde(skip)]
    waits_for_leases: bool,
}

impl Daemon {
    fn new(daemon: &'static str, result: &'static str, reason: Option<String>, exit: Option<Exit>) -> Self {
        Self {
            daemon,
            result,
            changes: Vec::new(),
            pending: Vec::new(),
            reason,
            exit,
            waits_for_leases: false,
        }
    }

    pub(super) fn of(name: &'static str, outcome: Outcome) -> Self {
        match outcome {
            Outcome::Reloaded(Accepted { changes, pending, waits_for_leases }) => {
                let (result, exit) = match (changes.is_empty(), pending.is_empty()) {
                    (_, false) => ("pending", Some(Exit::Unfinished)),
                    (false, true) => ("reloaded", None),
                    (true, true) => ("unchanged", None),
                };
                Self { changes, pending, waits_for_leases, ..Self::new(name, result, None, exit) }
            }
            Outcome::Refused { why } => Self::new(name, "refused", Some(why), Some(Exit::Configuration)),
            Outcome::Forbidden { why } => Self::new(name, "refused", Some(why), Some(Exit::Forbidden)),
            Outcome::Unanswered { why } => Self::new(name, "unknown", Some(why), Some(Exit::Unfinished)),
            Outcome::NotRunning if name == DEPUTY => Self::skipped(
                name,
                "not running, or too old to be reloaded; `systemctl restart sitegate-deputy` applies the files",
                None,
            ),
            Outcome::NotRunning => Self::new(name, "not-running", None, None),
            Outcome::TooOld => Self::skipped(
                name,
                &format!("too old for `sitegate reload`; run `systemctl reload {name}`"),
                None,
            ),
        }
    }

    /// A daemon that was not asked.
    pub(super) fn skipped(name: &'static str, why: &str, exit: Option<Exit>) -> Self {
        Self::new(name, "not-reloaded", Some(why.to_owned()), exit)
    }

    pub(super) fn failing(self, exit: Option<Exit>) -> Self {
        Self { exit, ..self }
    }
}

impl Summary {
    pub(super) fn add(&mut self, daemon: Daemon) {
        self.daemons.push(daemon);
    }

    pub(super) fn add_member(&mut self, name: &'static str, answer: Result<Reloaded, Failure>) {
        let daemon = match answer {
            Ok(Reloaded { changed, changes }) => {
                self.changed = changed;
                if changes.is_empty() && !self.changed.is_empty() {
                    let phrases = self.changed[..self.changed.len().min(PHRASES_MAX)].join(", ");
                    let more = if self.changed.len() > PHRASES_MAX { ", and more" } else { "" };
                    Daemon::new(
                        name,
                        "reloaded",
                        Some(format!("changed: {phrases}{more} (this daemon reports no values)")),
                        None,
                    )
                } else {
                    Daemon::of(name, Outcome::Reloaded(Accepted { changes, ..Accepted::default() }))
                }
            }
            Err(failure) => {
                let is_refusal = matches!(failure.exit, Exit::Configuration | Exit::Forbidden);
                let result = if is_refusal { "refused" } else { "unknown" };
                Daemon::new(name, result, Some(failure.printed()), Some(failure.exit))
            }
        };
        self.add(daemon);
    }

    /// Prints the results. The reasons for failures go to standard error, and a refusal decides the exit
    /// code.
    pub(super) fn finish(self, json: bool) -> Result<(), Failure> {
        if json { print_json(&self) } else { print(&self.text()) }?;
        let mut failed: Vec<&Daemon> = self.daemons.iter().filter(|daemon| daemon.exit.is_some()).collect();
        failed.sort_by_key(|daemon| daemon.exit == Some(Exit::Unfinished));
        let Some(exit) = failed.first().and_then(|daemon| daemon.exit) else { return Ok(()) };
        let mut messages: Vec<String> = Vec::new();
        for Daemon { daemon, reason, result, waits_for_leases, .. } in failed {
            let message = match reason {
                Some(reason) if is_printed(reason) => unprefixed(reason).trim_end().to_owned(),
                Some(reason) => format!("{daemon}: {reason}"),
                None if *result == "pending" => {
                    let hint = if *waits_for_leases {
                        "for a longer fence plan, raise acquire-after for the whole formation with `sitegate config apply`, then run \
                         `sitegate reload` here again"
                    } else {
                        "each pending change says what it waits for"
                    };
                    format!("some changes of {daemon} are not in force yet\nhint: {hint}")
                }
                None => format!("{daemon} is not running"),
            };
            let message = printed(message);
            // Daemons that read the same files find the same mistakes.
            if !messages.iter().any(|earlier| earlier.starts_with(&message)) {
                messages.push(message);
            }
        }
        Err(Failure::rendered(exit, messages.join("\n\n")))
    }

    fn text(&self) -> String {
        let mut lines = String::new();
        for Daemon { daemon, result, changes, pending, reason, exit, .. } in &self.daemons {
            let result = match *result {
                "refused" => "refused; the old configuration stays in force".to_owned(),
                "pending" => "reloaded, but not all changes are in force".to_owned(),
                "unknown" => "no answer; it may still reload".to_owned(),
                other => other.replace('-', " "),
            };
            let details = reason.iter().filter(|_| exit.is_none()).cloned();
            let details = details.chain(changes.iter().map(Change::to_string));
            let details = details.chain(pending.iter().map(|change| format!("pending: {change}")));
            // Writing to a string cannot fail.
            let _ = writeln!(lines, "{daemon}: {result}");
            details.for_each(|detail| lines.extend(["  ", &detail, "\n"]));
        }
        lines
    }
}
