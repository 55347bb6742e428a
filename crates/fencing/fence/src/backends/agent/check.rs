//! Validates the agent levels of `fenced.toml` against each agent's metadata.
//!
//! A conflict with the metadata is an error. An agent that gives no metadata, because it hangs or lacks
//! something at the moment, causes only a warning: unchecked options are no reason to refuse a configuration
//! that is otherwise valid.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::metadata::MetadataError;
use sitegate_backend::drivers::agent::{Agent, credential};
use sitegate_backend::{Findings, LevelSpans};
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::{Diagnostic, Source};

use super::here::Here;
use super::metadata::{self, Metadata};
use super::options::Options;

mod options;

/// Checks all levels that use agents. Runs each agent once for its metadata, all in parallel, and reads the
/// options files. Blocks for about ten seconds at most, unless a file system hangs. Missing agents are
/// skipped, because they have already been reported.
pub(crate) fn check(levels: &[(&LevelSpans, &Agent)], source: &Source) -> Findings {
    check_on(levels, source, &Here::look(), metadata::WITHIN)
}

fn check_on(levels: &[(&LevelSpans, &Agent)], source: &Source, here: &Here, within: Duration) -> Findings {
    let programs: BTreeSet<PathBuf> =
        levels.iter().map(|(_, agent)| agent.program()).filter(|program| program.exists()).collect();
    let described = ask_all(programs, within);
    let mut findings = Findings::default();
    for (spans, agent) in levels {
        let mut of_level = OfLevel { spans, agent, source, findings: &mut findings };
        of_level.check(described.get(&agent.program()), here);
    }
    findings
}

type Described = BTreeMap<PathBuf, Result<Metadata, MetadataError>>;

fn ask_all(programs: BTreeSet<PathBuf>, within: Duration) -> Described {
    thread::scope(|scope| {
        let asked: Vec<_> = programs
            .into_iter()
            .map(|program| {
                let asking = program.clone();
                let ask = move || Metadata::ask(&asking, within);
                (program, thread::Builder::new().name("metadata".to_owned()).spawn_scoped(scope, ask))
            })
            .collect();
        let answer = |thread: std::io::Result<thread::ScopedJoinHandle<'_, _>>| match thread {
            Ok(thread) => thread.join().unwrap_or(Err(MetadataError::Panicked)),
            Err(error) => Err(MetadataError::Machine(error)),
        };
        asked.into_iter().map(|(program, thread)| (program, answer(thread))).collect()
    })
}

/// The check of one level.
struct OfLevel<'a> {
    spans: &'a LevelSpans,
    agent: &'a Agent,
    source: &'a Source,
    findings: &'a mut Findings,
}

impl OfLevel<'_> {
    fn check(&mut self, described: Option<&Result<Metadata, MetadataError>>, here: &Here) {
        let agent = self.agent;
        let secrets = self.read("options-file", agent.options_file.as_deref());
        self.environment();
        for name in self.credentials() {
            let cause = format!("`{name}` is a secret, but fenced.toml is often copied and readable by all");
            let hint = "move the option to the file that `options-file` names";
            self.warn(self.at(&format!("options.{name}")), &cause, hint);
        }
        match described {
            Some(Ok(metadata)) => self.options(metadata, secrets.as_ref()),
            Some(Err(why)) => {
                let cause = format!("{} {why}; its options are not checked", self.agent.name);
                let hint = format!("try it: echo action=metadata | {}", self.agent.program().display());
                self.warn(self.at("agent"), &cause, &hint);
            }
            None => {}
        }
        self.missing_as_off(described.and_then(|described| described.as_ref().ok()), secrets.as_ref());
        self.aimed_here(here, secrets.as_ref());
    }

    /// With this option an agent reports a plug that does not exist as off. Agents only test whether the
    /// option is present, so `missing_as_off=0` turns it on too.
    fn missing_as_off(&mut self, metadata: Option<&Metadata>, secrets: Option<&Options>) {
        const OPTION: &str = "missing_as_off";
        let in_file = secrets.into_iter().flat_map(Options::iter).any(|(name, _)| name == OPTION);
        let default = metadata.and_then(|metadata| metadata.parameters.get(OPTION)?.default.as_deref());
        let (at, hint) = if default.is_some_and(|default| default != "0") {
            (
                self.at("agent"),
                "this agent always does; after each change, check that `sitegate fence test` reports each plug as on",
            )
        } else if in_file || self.agent.options.contains_key(OPTION) {
            let at = self.spans.key(&format!("options.{OPTION}")).unwrap_or_else(|| self.at("options-file"));
            (at, "remove the option: any value, even false, turns it on")
        } else {
            return;
        };
        let cause = format!(
            "{} reports an unknown plug as off (`{OPTION}`): with a misspelt or renamed plug, the level succeeds while the \
             machine runs",
            self.agent.name
        );
        self.warn(at, &cause, hint);
    }

    /// The options in `fenced.toml` that belong in the options file. `@PATH` makes IBM's agents read the
    /// value from a file.
    fn credentials(&self) -> Vec<String> {
        let exposed =
            self.agent.options.iter().filter(|(name, value)| credential(name) && !value.starts_with('@'));
        exposed.map(|(name, _)| name.clone()).collect()
    }

    /// Unlike systemd and the shell, sitegate does not remove quotes.
    fn environment(&mut self) {
        const KEY: &str = "environment-file";
        let agent = self.agent;
        let variables = self.read(KEY, agent.environment_file.as_deref()).unwrap_or_default();
        for (name, _) in variables.iter().filter(|(_, value)| value.starts_with(['"', '\''])) {
            let cause = format!("the value of {name} is quoted, and the agent receives the quotes too");
            self.warn(self.at(KEY), &cause, "remove the quotes");
        }
    }

    /// The content of the file that `key` names. If the file cannot be used, records an error and returns
    /// `None`.
    fn read(&mut self, key: &str, path: Option<&Path>) -> Option<Options> {
        let Some(path) = path else { return Some(Options::default()) };
        match Options::read(path) {
            Ok(options) => Some(options),
            Err(error) => {
                self.refuse(
                    self.at(key),
                    &with_causes(&error),
                    "make it a file of key=value lines that only its owner can read",
                );
                None
            }
        }
    }

    /// An agent that switches off this very host kills the daemon that would give the receipt.
    fn aimed_here(&mut self, here: &Here, secrets: Option<&Options>) {
        let agent = self.agent;
        let plugs = agent.plugs.iter().map(|plug| ("plugs", plug.as_str()));
        let options = agent.options.iter().chain(secrets.into_iter().flat_map(Options::iter));
        let options: Vec<_> = options.map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let named =
            |names: &'static [&str]| options.iter().copied().filter(move |(name, _)| names.contains(name));
        let mut targets: Vec<_> = plugs.chain(named(&["plug", "port", "nodename"])).collect();
        if targets.is_empty() {
            // Without a plug, the device switches itself or the machine that it is built into.
            targets.extend(named(&["ip", "ipaddr"]));
        }
        let Some((name, value)) = targets.into_iter().find(|(_, value)| here.is(value)) else { return };
        let cause = format!(
            "{} targets this host ({name} is \"{value}\"): it powers the host off before a receipt is written, so a \
             \"confirmed\" takeover would wait forever",
            agent.name
        );
        let key = if name == "plugs" { name.to_owned() } else { format!("options.{name}") };
        let hint = "target only other machines, and use driver \"reboot\" for this host";
        self.warn(self.spans.key(&key).unwrap_or_else(|| self.at("agent")), &cause, hint);
    }

    fn refuse(&mut self, at: Range<usize>, cause: &str, hint: &str) {
        let diagnostic = self.diagnostic(at, cause, hint);
        self.findings.errors.push(diagnostic);
    }

    fn warn(&mut self, at: Range<usize>, cause: &str, hint: &str) {
        let diagnostic = self.diagnostic(at, cause, hint).warning();
        self.findings.warnings.push(diagnostic);
    }

    fn diagnostic(&self, at: Range<usize>, cause: &str, hint: &str) -> Diagnostic {
        let LevelSpans { resource, number, .. } = self.spans;
        let cause = format!("resource {resource}, level {number}: {cause}");
        let diagnostic = Diagnostic::at(self.source, at, cause).hint(hint);
        // The line may hold the secret, and diagnostics go to the log.
        if self.credentials().is_empty() { diagnostic } else { diagnostic.without_text() }
    }

    /// The position of one of the level's keys in the file.
    fn at(&self, key: &str) -> Range<usize> {
        self.spans.key(key).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests;
