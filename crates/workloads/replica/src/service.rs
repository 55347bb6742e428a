//! The life of an agent as a systemd service: a thread for each pair, until SIGTERM or a change of the
//! configuration.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use sitegate_backend::config::Config as FenceConfig;
use sitegate_backend::drivers::registry;
use sitegate_config::{Configuration, FENCED_FILE};
use sitegate_host::diagnostic::ConfigError;
use sitegate_host::service::ServiceManager;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep};
use tracing::{error, info};

use crate::disk::Disks;
use crate::error::Error;
use crate::mounts;

const WATCH_FILES_EVERY: Duration = Duration::from_secs(1);
const RETRY_CONFIGURATION_AFTER: Duration = Duration::from_secs(10);

/// One server that an agent looks after.
pub trait Tended: PartialEq + Sized {
    /// The agent's own error.
    type Error: From<Error>;

    /// Adds the servers of the configuration to `loaded`.
    fn find(
        member: &Configuration,
        fenced: &FenceConfig,
        loaded: &mut Loaded<Self>,
    ) -> impl Future<Output = ()>;

    /// Starts the threads that look after the servers, and never end.
    fn spawn(servers: &[Self]) -> Result<Vec<JoinHandle<()>>, Self::Error>;

    /// The disks that the server writes to.
    fn disks(&self) -> Option<Disks>;

    /// Called before the agent exits. Unless it `is_stopped`, systemd starts it again at once.
    fn leave(&self, is_stopped: bool) -> impl Future<Output = Result<(), Self::Error>>;
}

/// The configuration that an agent runs with.
#[derive(Debug)]
pub struct Loaded<T> {
    /// The servers whose configuration is usable.
    pub servers: Vec<T>,
    /// A change of one of these files makes the agent read the configuration again.
    pub watched: Vec<PathBuf>,
    has_errors: bool,
}

impl<T: Tended> Loaded<T> {
    /// Reads the configuration in `directory`, and logs its errors.
    pub async fn read(directory: &Path) -> Self {
        let mut loaded = Self { servers: Vec::new(), watched: Vec::new(), has_errors: false };
        let files = Configuration::load(directory).and_then(|member| {
            Ok((member, sitegate_backend::config::load(&directory.join(FENCED_FILE), &registry())?))
        });
        match files.map_err(ConfigError::without_text) {
            Ok((member, fenced)) => {
                // The daemons write these when they have accepted a change, so a file that is being edited
                // has no effect.
                loaded.watched = vec![
                    fenced.runtime_dir.join("accepted.toml"),
                    member.local.state_dir.join("committed.json"),
                ];
                T::find(&member, &fenced, &mut loaded).await;
            }
            Err(error) => {
                error!("cannot load the configuration:\n{error}");
                loaded.has_errors = true;
            }
        }
        loaded
    }

    /// Adds the server of `ticket`, if this site has one, or logs why it is unusable.
    pub fn add(&mut self, ticket: &impl Display, server: Result<Option<T>, impl Display>) {
        match server {
            Ok(server) => self.servers.extend(server),
            Err(error) => {
                error!(%ticket, "{error}");
                self.has_errors = true;
            }
        }
    }

    fn modified(&self) -> Vec<Option<SystemTime>> {
        self.watched.iter().map(|file| file.metadata().and_then(|found| found.modified()).ok()).collect()
    }
}

/// Runs until SIGTERM, or until the configuration changes: then systemd starts the agent again.
pub async fn run<T: Tended>(directory: &Path) -> Result<(), T::Error> {
    let listen = |kind| signal(kind).map_err(Error::file("listen for signals in", directory));
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hang_up = listen(SignalKind::hangup())?;
    let manager = ServiceManager::from_environment();
    let mut loaded = Loaded::<T>::read(directory).await;
    let running = std::mem::take(&mut loaded.servers);
    let threads = T::spawn(&running)?;
    // Without a watchdog, the agent is no unit of systemd, as in `recipe test`.
    if manager.watchdog().is_some() {
        mounts::keep(running.iter().filter_map(T::disks).collect(), directory).map_err(no_thread)?;
    }
    manager.ready();
    let mut stamps = loaded.modified();
    let mut loaded_at = Instant::now();
    let is_stopped = loop {
        manager.alive();
        let is_asked = tokio::select! {
            _ = terminate.recv() => break true,
            _ = hang_up.recv() => true,
            () = sleep(WATCH_FILES_EVERY) => false,
        };
        if threads.iter().any(JoinHandle::is_finished) {
            return Err(Error::Blocked("the thread of a server has ended".to_owned()).into());
        }
        let is_due = loaded.has_errors && loaded_at.elapsed() > RETRY_CONFIGURATION_AFTER;
        if is_asked || is_due || loaded.modified() != stamps {
            stamps = loaded.modified();
            loaded = Loaded::read(directory).await;
            loaded_at = Instant::now();
            // A mistake in a file must not leave a running server without its agent.
            let is_complete = !loaded.has_errors || loaded.servers.len() > running.len();
            if is_complete && loaded.servers != running {
                info!("the configuration has changed; restarting");
                break false;
            }
        }
    };
    manager.stopping();
    for server in &running {
        server.leave(is_stopped).await?;
    }
    Ok(())
}

/// Starts a thread with a runtime of its own for `work`.
pub fn thread(work: impl AsyncFnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(no_thread)?;
    std::thread::Builder::new().spawn(move || runtime.block_on(work())).map_err(no_thread)
}

#[expect(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
fn no_thread(error: std::io::Error) -> Error {
    Error::Blocked(format!("cannot start a thread: {error}"))
}
