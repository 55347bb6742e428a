//! Another `fenced.toml` while the daemon works: all of it or nothing (docs/configuration.md, "Reloading").

use std::future::pending;
use std::mem;
use std::path::{Path, PathBuf};

use sitegate_host::diagnostic::Diagnostic;
use sitegate_host::log::LogFilter;
use sitegate_host::reload::{Outcome, Report, Request, list};
use sitegate_host::service::ServiceManager;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use super::access::{Access, Rights};
use super::core::Core;
use crate::aside::aside;
use crate::config::{Config, Findings};
use crate::store::with_causes;

/// Reads the file again, aside: it may lie on a file system that hangs, and fencing must not wait for that.
#[derive(Debug)]
pub(super) struct Reread {
    path: PathBuf,
    reading: Option<oneshot::Receiver<Result<Config, String>>>,
    /// Asked for while it was being read: what is read then may be older than that.
    again: bool,
}

impl Reread {
    pub(super) fn new(path: &Path) -> Self {
        Self { path: path.to_path_buf(), reading: None, again: false }
    }

    pub(super) fn begin(&mut self) {
        if self.reading.is_some() {
            self.again = true;
            return;
        }
        let path = self.path.clone();
        let reading = aside("reload", move || read(&path)).unwrap_or_else(|error| {
            let (tell, told) = oneshot::channel();
            // The other end is here.
            let _ = tell.send(Err(format!("cannot start a thread: {error}")));
            told
        });
        self.reading = Some(reading);
    }

    /// What was read, or everything that is wrong with it; waits for ever while nothing is being read. Safe to cancel.
    pub(super) async fn done(&mut self) -> Result<Config, String> {
        let Some(reading) = &mut self.reading else { return pending().await };
        let read = reading.await;
        self.reading = None;
        if std::mem::take(&mut self.again) {
            self.begin();
        }
        read.unwrap_or_else(|_| Err("the thread that read it has ended".to_owned()))
    }
}

/// What carries a reload out.
#[derive(Debug)]
pub(super) struct Reloader {
    pub(super) reread: Reread,
    pub(super) filter: LogFilter,
    pub(super) access: Access,
    pub(super) manager: ServiceManager,
    /// The clients that wait for the file that is being read.
    pub(super) waiting: Vec<ClientId>,
    /// The clients that asked while it was being read, and wait for the next reading.
    pub(super) next: Vec<ClientId>,
}

impl Reloader {
    pub(super) fn begin(&mut self) {
        self.manager.reloading();
        self.reread.begin();
    }

    /// Begins the reloads that clients have asked for.
    pub(super) fn serve(&mut self, core: &mut Core) {
        for client in mem::take(&mut core.plans.reloads_asked) {
            if self.reread.reading.is_some() { &mut self.next } else { &mut self.waiting }.push(client);
            self.begin();
        }
    }

    /// Takes what was read, if it is right and can be taken; else all stays as it was.
    pub(super) fn reload(&mut self, core: &mut Core, read: Result<Config, String>) {
        let outcome = match read.and_then(|new| core.reload(new)) {
            Ok(report) => {
                self.filter.change(&core.plans.config.log);
                self.access.change(&core.plans.config);
                log_pending(&report);
                if report.changes.is_empty() {
                    info!("reloaded; nothing has changed");
                } else {
                    info!(changed = list(&report.changes), "reloaded");
                }
                Outcome::Reloaded(report)
            }
            Err(why) => {
                error!("not reloaded, all stays as it was:\n{why}");
                Outcome::Refused { why }
            }
        };
        for client in mem::replace(&mut self.waiting, mem::take(&mut self.next)) {
            if let Some(connected) = core.sessions.get_mut(client) {
                connected.reloading = false;
            }
            core.answer_reload(client, &outcome);
        }
        self.manager.ready();
    }
}

impl Core {
    /// Only clients that may arm and fence may reload. Users who may only join a resource may not.
    pub(super) fn reload_request(&mut self, client: ClientId, request: &Request) {
        let Some(connected) = self.sessions.get_mut(client) else { return };
        let outcome = match request {
            _ if connected.peer.rights != Rights::Everything => Outcome::Forbidden {
                why: format!("user {} may not reload sitegate-fenced", connected.peer.uid),
            },
            Request::Reload {} if connected.reloading => {
                Outcome::Refused { why: "a reload is already under way on this connection".to_owned() }
            }
            Request::Reload {} => {
                connected.reloading = true;
                return self.plans.reloads_asked.push(client);
            }
            Request::Allow { leases } => Outcome::Reloaded(self.allow(leases)),
        };
        self.answer_reload(client, &outcome);
    }

    fn answer_reload(&mut self, client: ClientId, outcome: &Outcome) {
        if let Ok(line) = serde_json::to_string(outcome) {
            self.send(client, line + "\n");
        }
        self.let_go(client);
    }
}

pub(super) fn log_pending(report: &Report) {
    for change in &report.pending {
        warn!("not in force yet: {change}");
    }
    if report.waits_for_leases {
        warn!("`sitegate reload` puts a longer fence plan in force once acquire-after covers it");
    }
}

/// A finding for the log or a reply, without the quoted line: commands may contain passwords.
fn unquoted(finding: Diagnostic) -> String {
    finding.without_text().to_string()
}

/// A file is taken only if `--check` finds nothing wrong with it. Its warnings are only told.
fn read(path: &Path) -> Result<Config, String> {
    let config = Config::load(path).map_err(|error| error.without_text().to_string())?;
    let unusable = config.unusable_programs();
    let mut problems: Vec<String> =
        unusable.iter().map(|(name, why)| format!("resource {name}: {}", with_causes(why))).collect();
    let Findings { errors, warnings } = config.findings(path);
    problems.extend(errors.into_iter().map(unquoted));
    warnings.into_iter().map(unquoted).for_each(|warning| warn!("{warning}"));
    if problems.is_empty() { Ok(config) } else { Err(problems.join("\n")) }
}

/// Looks for what is wrong with the configuration that was started with, aside: nothing waits for that, and it only warns.
pub(super) fn look_for_findings(config: &Config, path: &Path) {
    let (config, path) = (config.clone(), path.to_path_buf());
    let looking = aside("findings", move || {
        let Findings { errors, warnings } = config.findings(&path);
        errors.into_iter().chain(warnings).map(unquoted).for_each(|finding| warn!("{finding}"));
    });
    if let Err(error) = looking {
        warn!("fence agents are not checked: cannot start a thread: {error}");
    }
}
