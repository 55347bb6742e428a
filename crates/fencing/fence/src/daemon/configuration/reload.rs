//! Reloads `fenced.toml` in the running daemon, completely or not at all
//! (docs/configuration.md, "Reloading").

use std::collections::BTreeSet;
use std::future::pending;
use std::mem;
use std::path::{Path, PathBuf};

use sitegate_backend::config::Config;
use sitegate_backend::{Registry, on_thread};
use sitegate_fence_client::wire::Name;
use sitegate_host::diagnostic::ConfigError;
use sitegate_host::log::LogFilter;
use sitegate_host::reload::{Accepted, Outcome, list};
use sitegate_host::service::ServiceManager;
use sitegate_sans_io::fence::ClientId;
use tokio::sync::oneshot;
use tracing::{error, info, warn};

use super::plans::NeedsRestart;
use super::review::examine;
use crate::daemon::core::Core;
use crate::daemon::socket::access::Access;

/// Reads the file again on a thread of its own: it may lie on a file system that hangs, and fencing must not
/// wait for that.
#[derive(Debug)]
pub(crate) struct Reread {
    path: PathBuf,
    backends: Registry,
    reading: Option<oneshot::Receiver<Result<Config, ReloadError>>>,
    /// Whether another reload was requested during the read, whose result may then be stale.
    again: bool,
}

impl Reread {
    pub(crate) fn new(path: &Path, backends: Registry) -> Self {
        Self { path: path.to_path_buf(), backends, reading: None, again: false }
    }

    pub(crate) fn begin(&mut self) {
        if self.reading.is_some() {
            self.again = true;
            return;
        }
        let path = self.path.clone();
        let backends = self.backends.clone();
        let reading = on_thread("reload", move || read(&path, &backends)).unwrap_or_else(|error| {
            let (tell, told) = oneshot::channel();
            // The receiver is still in scope, so this cannot fail.
            let _ = tell.send(Err(ReloadError::Thread(error)));
            told
        });
        self.reading = Some(reading);
    }

    /// The configuration that was read, or its errors. Never returns while no read is under way. Safe to
    /// cancel.
    pub(crate) async fn done(&mut self) -> Result<Config, ReloadError> {
        let Some(reading) = &mut self.reading else { return pending().await };
        let read = reading.await;
        self.reading = None;
        if std::mem::take(&mut self.again) {
            self.begin();
        }
        read.unwrap_or_else(|_| Err(ReloadError::ThreadEnded))
    }
}

/// Why a reload has changed nothing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReloadError {
    #[error("{0}")]
    Invalid(ConfigError),
    /// The file is valid, and does not fit this host.
    #[error("{}", .0.join("\n"))]
    Unusable(Vec<String>),
    #[error(transparent)]
    NeedsRestart(#[from] NeedsRestart),
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
    #[error("the thread that reads fenced.toml has ended")]
    ThreadEnded,
}

/// Carries out reloads.
#[derive(Debug)]
pub(crate) struct Reloader {
    pub(crate) reread: Reread,
    pub(crate) filter: LogFilter,
    pub(crate) access: Access,
    pub(crate) manager: ServiceManager,
    /// The clients that wait for the file that is being read.
    pub(crate) waiting: Vec<(ClientId, Vec<Name>)>,
    /// The clients that asked while it was being read, and wait for the next reading.
    pub(crate) next: Vec<(ClientId, Vec<Name>)>,
}

impl Reloader {
    pub(crate) fn begin(&mut self) {
        self.manager.reloading();
        self.reread.begin();
    }

    /// Begins the reloads that clients have asked for.
    pub(crate) fn serve(&mut self, core: &mut Core) {
        for client in mem::take(&mut core.plans.reloads_asked) {
            if self.reread.reading.is_some() { &mut self.next } else { &mut self.waiting }.push(client);
            self.begin();
        }
    }

    /// Applies the configuration that was read if it is valid and acceptable. Otherwise nothing changes.
    pub(crate) fn reload(&mut self, core: &mut Core, read: Result<Config, ReloadError>) {
        let replacing: BTreeSet<Name> = self.waiting.iter().flat_map(|(_, names)| names).cloned().collect();
        let outcome = match read.and_then(|new| Ok(core.reload(new, replacing.clone())?)) {
            Ok(report) => {
                for name in replacing {
                    warn!(ticket = %name, "an operator has declared that the new plan stops what the old steps have started");
                }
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
                error!("not reloaded; the old configuration stays in force:\n{why}");
                Outcome::Refused { why: why.to_string() }
            }
        };
        for (client, _) in mem::replace(&mut self.waiting, mem::take(&mut self.next)) {
            if let Some(connected) = core.clients.get_mut(client) {
                connected.reloading = false;
            }
            core.answer_reload(client, &outcome);
        }
        self.manager.ready();
    }
}

pub(crate) fn log_pending(report: &Accepted) {
    for change in &report.pending {
        warn!("not in force yet: {change}");
    }
    if report.waits_for_leases {
        warn!("`sitegate reload` puts a longer fence plan in force once acquire-after covers it");
    }
}

/// Reads the file, and accepts it only if `--check` would. Warnings are only logged.
fn read(path: &Path, backends: &Registry) -> Result<Config, ReloadError> {
    let config = sitegate_backend::config::load(path, backends)
        .map_err(|error| ReloadError::Invalid(error.without_text()))?;
    let (problems, warnings) = examine(&config, path);
    warnings.iter().for_each(|warning| warn!("{warning}"));
    if problems.is_empty() { Ok(config) } else { Err(ReloadError::Unusable(problems)) }
}
