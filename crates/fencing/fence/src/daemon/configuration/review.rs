//! Checks the configuration in force against this host. That may hang, so a thread does it, and nothing waits
//! for it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_backend::config::Config;
use sitegate_backend::off_loop;
use sitegate_fence_client::findings::Kind;
use sitegate_fence_client::wire::Name;
use sitegate_host::causes::with_causes;
use sitegate_host::diagnostic::Diagnostic;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{error, warn};

use super::plans::Plans;
use crate::daemon::pump::{Pump, is_unarmed};
use crate::daemon::socket::findings::Findings;
use crate::daemon::work::completion::{Completion, Reviewed, tell};

/// The interval between reviews while there is an error, or an old plan is in force.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Review {
    path: PathBuf,
    /// Whether the file that the daemon has started with is still in force, and is not known to be right.
    doubts_file: bool,
    is_first: bool,
    is_running: bool,
    due: Instant,
}

impl Review {
    pub(crate) fn new(path: &Path) -> Self {
        Self {
            path: path.to_path_buf(),
            doubts_file: true,
            is_first: true,
            is_running: false,
            due: Instant::now(),
        }
    }

    /// Notes a successful reload, which has checked the new file. It ends the finding of a configuration
    /// error.
    pub(crate) fn reloaded(&mut self, findings: &mut Findings) {
        self.doubts_file = false;
        self.due = Instant::now();
        findings.end(&[Kind::ConfigError], None);
    }

    /// Begins a review if one is due.
    pub(crate) fn step(&mut self, plans: &Plans, pump: &Pump, done: &mpsc::Sender<Completion>) {
        if self.is_running || Instant::now() < self.due {
            return;
        }
        let old: BTreeSet<Name> =
            plans.deferred.keys().filter(|name| !is_unarmed(pump, name)).cloned().collect();
        if old.is_empty() && !self.doubts_file {
            return;
        }
        self.is_running = true;
        self.due = Instant::now() + AGAIN_AFTER;
        let config = plans.config.clone();
        let path = self.doubts_file.then(|| self.path.clone());
        let done = done.clone();
        let is_first = std::mem::take(&mut self.is_first);
        tokio::spawn(async move {
            let reviewed = off_loop("review", move || review(config, &old, path.as_deref(), is_first)).await;
            let reviewed = reviewed.inspect_err(|error| warn!("the fence plans were not checked: {error}"));
            tell(&done, Completion::Reviewed(reviewed.ok())).await;
        });
    }

    pub(crate) fn end(&mut self, reviewed: Option<Reviewed>, plans: &Plans, findings: &mut Findings) {
        self.is_running = false;
        let Some(Reviewed { error, mut broken }) = reviewed else { return };
        match error.filter(|_| self.doubts_file) {
            Some(why) => drop(findings.restate(Kind::ConfigError, None, None, &why)),
            None => {
                self.doubts_file = false;
                findings.end(&[Kind::ConfigError], None);
            }
        }
        broken.retain(|(name, _)| plans.deferred.contains_key(name));
        let names: BTreeSet<&Name> = broken.iter().map(|(name, _)| name).collect();
        findings.end_where(|kind, name| kind == Kind::PlanBroken && !names.contains(name));
        for (name, why) in &broken {
            if findings.begin(Kind::PlanBroken, Some(name), None, why) {
                error!(ticket = %name, "the fence plan in force can no longer run: {why}");
            }
        }
    }
}

/// Reviews the plans of `old`, and the rest of `config` if its `path` is given.
fn review(mut config: Config, old: &BTreeSet<Name>, path: Option<&Path>, is_first: bool) -> Reviewed {
    let broken = old
        .iter()
        .filter_map(|name| Some((name.clone(), config.resources.remove(name)?.plan.missing_programs()?)));
    let broken = broken.collect();
    let (errors, warnings) = path.map(|path| examine(&config, path)).unwrap_or_default();
    errors.iter().chain(&warnings).filter(|_| is_first).for_each(|finding| warn!("{finding}"));
    Reviewed { error: errors.into_iter().next(), broken }
}

/// The errors and the warnings of `config`, which was read from `path`, on this host. May hang.
pub(crate) fn examine(config: &Config, path: &Path) -> (Vec<String>, Vec<String>) {
    let unusable = config.unusable_programs();
    let unusable = unusable.iter().map(|(name, why)| format!("resource {name}: {}", with_causes(why)));
    let sitegate_backend::Findings { errors, warnings } = config.findings(path);
    (unusable.chain(errors.into_iter().map(unquoted)).collect(), warnings.into_iter().map(unquoted).collect())
}

/// A finding for the log or a reply, without the quoted line: commands may contain passwords.
fn unquoted(finding: Diagnostic) -> String {
    finding.without_text().to_string()
}
