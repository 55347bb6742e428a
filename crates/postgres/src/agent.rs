//! The agent: `sitegate-postgres.service`, with a thread for each database.
//!
//! It keeps nothing in memory that safety depends on, so it may be killed at any time. Its servers outlive it.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use sitegate_api::postgres::{Request, ServerRole};
use sitegate_backend::drivers::registry;
use sitegate_config::{Configuration, FENCED_FILE};
use sitegate_host::diagnostic::ConfigError;
use sitegate_host::service::ServiceManager;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, info_span};

use crate::error::{Error, Result};
use crate::instance::{self, Instance, read_password};
use crate::marks::Marks;
use crate::peer::Peer;
use crate::server::Server;
use crate::startup;

mod archive;
mod backoff;
mod kept;
mod outside;
mod policy;
mod primary;
mod rebuild;
mod report;
mod requests;
mod review;
mod standby;

use primary::Primary;
use report::{Finding, Reporter};
use requests::Requests;
use standby::Standby;

/// The pause between two passes while nothing is changing. An asynchronous primary can exceed its lag limit for this long.
const IDLE_EVERY: Duration = Duration::from_millis(200);
const BUSY_EVERY: Duration = Duration::from_millis(40);
const WATCH_FILES_EVERY: Duration = Duration::from_secs(1);
const RETRY_CONFIGURATION_AFTER: Duration = Duration::from_secs(10);
const GOODBYE_WITHIN: Duration = Duration::from_secs(2);
/// Less than the unit's `TimeoutStopSec`.
const STOP_WITHIN: Duration = Duration::from_secs(7);

/// What the agent runs with.
#[derive(Default)]
struct Loaded {
    /// Each with its password.
    databases: Vec<(Instance, String)>,
    /// Whether the configuration or some database is unusable.
    has_errors: bool,
    /// A change of one of these files makes the agent read the configuration again.
    watched: Vec<PathBuf>,
}

/// Runs until SIGTERM, or until the configuration changes: then systemd starts the agent again.
pub(crate) async fn run(directory: &Path) -> Result<()> {
    let listen = |kind| signal(kind).map_err(Error::file("listen for signals in", directory));
    let (mut terminate, mut hang_up) = (listen(SignalKind::terminate())?, listen(SignalKind::hangup())?);
    let manager = ServiceManager::from_environment();
    let mut loaded = load(directory).await;
    let running = std::mem::take(&mut loaded.databases);
    let threads =
        running.iter().map(|(instance, password)| spawn(instance, password)).collect::<Result<Vec<_>>>()?;
    manager.ready();
    let (mut stamps, mut loaded_at) = (modified(&loaded.watched), Instant::now());
    let is_stopped = loop {
        manager.alive();
        let is_asked = tokio::select! {
            _ = terminate.recv() => break true,
            _ = hang_up.recv() => true,
            () = sleep(WATCH_FILES_EVERY) => false,
        };
        if threads.iter().any(std::thread::JoinHandle::is_finished) {
            return Err(Error::Blocked("the thread of a database has ended".to_owned()));
        }
        let is_due = loaded.has_errors && loaded_at.elapsed() > RETRY_CONFIGURATION_AFTER;
        if is_asked || is_due || modified(&loaded.watched) != stamps {
            (stamps, loaded, loaded_at) = (modified(&loaded.watched), load(directory).await, Instant::now());
            // A mistake in a file must not leave a running database without its agent.
            let is_complete = !loaded.has_errors || loaded.databases.len() > running.len();
            if is_complete && loaded.databases != running {
                info!("the configuration has changed; restarting");
                break false;
            }
        }
    };
    manager.stopping();
    for (instance, _) in &running {
        rebuild::kill_jobs(&instance.layout.data_dir)?;
        if is_stopped {
            let _ = timeout(GOODBYE_WITHIN, report::goodbye(&Marks::new(instance))).await;
        }
    }
    Ok(())
}

/// The SIGTERM with which systemd ends what is left would have a server wait for its clients, and hold up the host's shutdown.
pub(crate) async fn stop_standbys(directory: &Path) -> Result<()> {
    for (instance, _) in load(directory).await.databases {
        let server = Server::new(instance)?;
        if server.state.gate()?.is_none() {
            server.shut_down(STOP_WITHIN).await?;
        }
    }
    Ok(())
}

async fn load(directory: &Path) -> Loaded {
    let files = Configuration::load(directory).and_then(|member| {
        Ok((member, sitegate_backend::config::load(&directory.join(FENCED_FILE), &registry())?))
    });
    let (member, fenced) = match files.map_err(ConfigError::without_text) {
        Ok(files) => files,
        Err(error) => {
            error!("cannot load the configuration:\n{error}");
            return Loaded { has_errors: true, ..Loaded::default() };
        }
    };
    // The daemons write these when they have accepted a change, so a file that is being edited has no effect.
    let watched =
        vec![fenced.runtime_dir.join("accepted.toml"), member.local.state_dir.join("committed.json")];
    let mut loaded = Loaded { watched, ..Loaded::default() };
    for (data_dir, (ticket, options)) in instance::levels(&fenced) {
        loaded.watched.push(options.password_file.clone());
        let instance = Instance::new(&member, ticket, data_dir, options).await;
        match instance.and_then(|instance| Ok(instance.zip(Some(read_password(&options.password_file)?)))) {
            Ok(database) => loaded.databases.extend(database),
            Err(error) => {
                error!(%ticket, "{error}");
                loaded.has_errors = true;
            }
        }
    }
    loaded
}

fn modified(files: &[PathBuf]) -> Vec<Option<SystemTime>> {
    files.iter().map(|file| file.metadata().and_then(|found| found.modified()).ok()).collect()
}

fn spawn(instance: &Instance, password: &str) -> Result<std::thread::JoinHandle<()>> {
    let (server, password) = (Server::new(instance.clone())?, password.to_owned());
    server.state.create()?;
    rebuild::kill_jobs(server.data_dir())?;
    Peer(&server).store_password(&password)?;
    instance.publish(&server.state)?;
    let failed = || Error::file("start a thread for", &instance.layout.data_dir);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed())?;
    let work = move || {
        let _span = info_span!("postgres", ticket = server.instance.ticket).entered();
        runtime.block_on(tend(&server, &password));
    };
    std::thread::Builder::new().spawn(work).map_err(failed())
}

enum Duty<'a> {
    Primary(Primary<'a>),
    Standby(Standby<'a>),
}

impl Duty<'_> {
    /// `None` if it has to wait.
    async fn deal_with(&mut self, request: Request, server: &Server) -> Option<Result<()>> {
        let refuse = |why: &str| Some(Err(Error::Blocked(why.to_owned())));
        match (request, self) {
            // Each pass from now on sees the flag.
            (Request::Maintenance | Request::Resume, _) => Some(Ok(())),
            (Request::Restart, Self::Primary(_)) => {
                Some(startup::test(server, server.connect().await.ok().as_ref(), "request").await)
            }
            (Request::Restart, Self::Standby(standby)) => standby.restart_on_request().await.transpose(),
            (Request::Reinit, Self::Primary(_)) => refuse("it is the primary"),
            (Request::Reinit, Self::Standby(standby)) => standby.reinit().await.transpose(),
            _ => refuse("its agent is too old for this"),
        }
    }
}

/// Reports, requests and reviews run beside the passes, so that none waits for another.
async fn tend(server: &Server, password: &str) {
    let marks = Marks::new(&server.instance);
    let reporter = Reporter::new(server, &marks);
    let requests = Requests::new(server, &marks);
    let passes = async {
        let mut duty = Duty::Standby(Standby::new(server, &marks, &reporter));
        loop {
            let finding = match (server.state.gate(), &mut duty) {
                (Ok(Some(gate)), Duty::Primary(primary)) if primary.gate == gate => primary.pass().await,
                (Ok(None), Duty::Standby(standby)) => standby.pass().await,
                (Ok(gate), _) => {
                    duty = match gate {
                        Some(gate) => Duty::Primary(Primary::new(server, &marks, gate, password)),
                        None => Duty::Standby(Standby::new(server, &marks, &reporter)),
                    };
                    continue;
                }
                (Err(error), _) => Finding::new(ServerRole::Stopped).failing(&error),
            };
            let pause = if finding.is_busy { BUSY_EVERY } else { IDLE_EVERY };
            reporter.set(finding);
            if let Some(request) = requests.open()
                && let Some(result) = duty.deal_with(Request::of(&request), server).await
            {
                requests.reply(&request, result);
            }
            sleep(pause).await;
        }
    };
    tokio::join!(passes, reporter.run(), requests.run(), review::run(server, &reporter));
}
