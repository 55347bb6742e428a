//! Reloads the deputy, on SIGHUP or on a request at its socket. Only its own user may connect.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use sitegate_config::keys::TLS;
use sitegate_config::{Configuration, compare_formations};
use sitegate_host::keys::LOG;
use sitegate_host::log::LogFilter;
use sitegate_host::modes::{self, PRIVATE_FILE, PUBLIC_DIRECTORY};
use sitegate_host::reload::{Accepted, Changes, DEPUTY_SOCKET, Outcome, Request, ask, list};
use sitegate_member::net::Resolver;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

use super::line::Line;

/// The longest request, in bytes.
const REQUEST_BYTES_MAX: u64 = 1024;
/// How long a client or the active node may take to send a line.
const LINE_WITHIN: Duration = Duration::from_secs(4);

pub(super) struct Reloader {
    directory: PathBuf,
    configuration: watch::Sender<Configuration>,
    filter: LogFilter,
    resolver: Resolver,
    hang_up: Signal,
    listener: Option<UnixListener>,
}

impl Reloader {
    pub(super) fn new(
        directory: &Path,
        configuration: watch::Sender<Configuration>,
        filter: LogFilter,
        resolver: Resolver,
    ) -> io::Result<Self> {
        let hang_up = signal(SignalKind::hangup())?;
        sitegate_sys::repeat_early_hangup();
        let listener = listen(&configuration.borrow().local.runtime_dir);
        let listener =
            listener.inspect_err(|error| warn!("`sitegate reload` cannot reach this deputy: {error}")).ok();
        Ok(Self { directory: directory.to_path_buf(), configuration, filter, resolver, hang_up, listener })
    }

    /// Serves one request after the other, for ever.
    pub(super) async fn serve(mut self) {
        loop {
            let accepted = async {
                match &self.listener {
                    Some(listener) => listener.accept().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = self.hang_up.recv() => drop(self.reload().await),
                accepted = accepted => {
                    let served = async { self.answer(accepted?.0).await };
                    if let Err(error) = served.await {
                        warn!("cannot answer a request to reload: {error}");
                        sleep(Duration::from_millis(100)).await;
                    }
                }
            }
        }
    }

    async fn answer(&self, mut stream: UnixStream) -> io::Result<()> {
        let mut line = String::new();
        timeout(LINE_WITHIN, BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).read_line(&mut line))
            .await??;
        let outcome = match serde_json::from_str(&line)? {
            Request::Reload {} | Request::ReplacePlans { .. } => self.reload().await,
            Request::Allow { .. } => self.allow().await.unwrap_or_else(|why| Outcome::Unanswered { why }),
        };
        timeout(LINE_WITHIN, stream.write_all((serde_json::to_string(&outcome)? + "\n").as_bytes())).await?
    }

    async fn reload(&self) -> Outcome {
        let loaded = crate::reload::load(self.directory.clone()).await;
        match loaded.map_err(|error| error.to_string()).and_then(|new| self.take(new)) {
            Ok(report) => {
                info!("reloaded; changes: {}", list(&report.changes));
                Outcome::Reloaded(report)
            }
            Err(why) => {
                error!("not reloaded; the old configuration stays in force:\n{why}");
                Outcome::Refused { why }
            }
        }
    }

    fn take(&self, new: Configuration) -> Result<Accepted, String> {
        // The certificates must be usable.
        Line::new(&self.directory, &new, &self.resolver).map_err(|error| error.to_string())?;
        let old = self.configuration.borrow().clone();
        let o = &old.local;
        let n = &new.local;
        if (&o.name, &o.state_dir, &o.runtime_dir, &o.socket, &o.fence_socket, &o.log.format)
            != (&n.name, &n.state_dir, &n.runtime_dir, &n.socket, &n.fence_socket, &n.log.format)
        {
            return Err(
                "error: a reload cannot change the name, the directories, the sockets or the log format\n\
                        hint: restart sitegate-deputy; that fences nothing"
                    .to_owned(),
            );
        }
        let mut changes = Changes::default();
        compare_formations(&mut changes, &old.formation, &new.formation);
        TLS.compare(&mut changes, "", &o.tls, &n.tls);
        LOG.compare(&mut changes, "", &o.log, &n.log);
        self.filter.change(&n.log);
        self.configuration.send_replace(new);
        Ok(Accepted { changes: changes.finish(), ..Accepted::default() })
    }

    /// Sends this node's fence daemon the time that each lease leaves for fencing, as the active node reports
    /// it.
    async fn allow(&self) -> Result<Outcome, String> {
        let configuration = self.configuration.borrow().clone();
        let mut line =
            Line::new(&self.directory, &configuration, &self.resolver).map_err(|error| error.to_string())?;
        let leases = timeout(LINE_WITHIN, line.allowances())
            .await
            .map_err(|_| "the active node does not answer")?
            .map_err(|error| error.to_string())?;
        Ok(ask(&configuration.local.fence_socket, &Request::Allow { leases }).await)
    }
}

fn listen(runtime_dir: &Path) -> io::Result<UnixListener> {
    modes::prepare_directory(runtime_dir, PUBLIC_DIRECTORY)?;
    let path = runtime_dir.join(DEPUTY_SOCKET);
    // If a leftover socket cannot be removed, binding reports the error.
    let _ = fs::remove_file(&path);
    modes::listen(&path, PRIVATE_FILE)
}
