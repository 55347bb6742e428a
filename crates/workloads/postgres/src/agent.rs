//! The agent: `sitegate-postgres.service`, with a thread for each database.
//!
//! It keeps nothing in memory that safety depends on, so it may be killed at any time. Its servers outlive
//! it.

use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use sitegate_api::postgres::{Request, ServerRole};
use sitegate_backend::config::Config as FenceConfig;
use sitegate_config::Configuration;
use sitegate_replica::disk::Disks;
use sitegate_replica::report::{self, Pass, Reporter};
use sitegate_replica::service::{self, Loaded, Tended};
use tokio::time::sleep;
use tracing::info_span;

use crate::error::{Error, Result};
use crate::instance::{self, Instance, read_password};
use crate::peer::Peer;
use crate::product::Postgres;
use crate::server::Server;
use crate::settings::{Settings, rejected};
use crate::{startup, tls};

mod backoff;
mod cancels;
mod outside;
mod policy;
mod primary;
mod rebuild;
mod requests;
mod review;
mod standby;

use primary::Primary;
use requests::Requests;
use standby::Standby;

/// The pause between two passes while nothing is changing. An asynchronous primary can exceed its lag limit
/// for this long.
const IDLE_EVERY: Duration = Duration::from_millis(200);
const BUSY_EVERY: Duration = Duration::from_millis(40);
/// The time limit for stopping the standbys: less than the unit's `TimeoutStopSec`.
const STOP_WITHIN: Duration = Duration::from_secs(7);

/// A database of the configuration.
#[derive(PartialEq)]
pub(crate) struct Database {
    instance: Instance,
    password: String,
}

impl Database {
    fn start_thread(&self) -> Result<JoinHandle<()>> {
        let server = Server::new(self.instance.clone())?;
        let password = self.password.clone();
        server.state.create()?;
        tls::begin(&server.state)?;
        rebuild::kill_jobs(server.data_dir())?;
        Peer(&server).store_password(&password)?;
        self.instance.publish(&server.state)?;
        Ok(service::thread(async move || {
            let _span = info_span!("postgres", ticket = server.instance.pair.ticket).entered();
            tend(&server, &password).await;
        })?)
    }
}

impl Tended for Database {
    type Error = Error;

    async fn find(member: &Configuration, fenced: &FenceConfig, loaded: &mut Loaded<Self>) {
        for (data_dir, (ticket, options)) in instance::levels(fenced) {
            loaded.watched.push(options.password_file.clone());
            let database = Instance::new(member, ticket, data_dir, options).await.and_then(|instance| {
                let password = read_password(&options.password_file)?;
                Ok(instance.map(|instance| Self { instance, password }))
            });
            loaded.add(ticket, database);
        }
    }

    fn spawn(servers: &[Self]) -> Result<Vec<JoinHandle<()>>> {
        servers.iter().map(Self::start_thread).collect()
    }

    fn disks(&self) -> Option<Disks> {
        Server::new(self.instance.clone()).ok().map(|server| server.disks())
    }

    async fn leave(&self, is_stopped: bool) -> Result<()> {
        rebuild::kill_jobs(&self.instance.layout.data_dir)?;
        if is_stopped {
            report::goodbye(&self.instance.marks()).await;
        }
        Ok(())
    }
}

/// Shuts the standbys down fast. On systemd's SIGTERM a server would wait for its clients, and hold up the
/// host's shutdown.
pub(crate) async fn stop_standbys(directory: &Path) -> Result<()> {
    for database in Loaded::<Database>::read(directory).await.servers {
        let server = Server::new(database.instance)?;
        if server.state.gate()?.is_none() {
            server.shut_down(STOP_WITHIN).await?;
        }
    }
    Ok(())
}

/// Makes every server of this host read its configuration files again.
pub(crate) async fn reload_servers(directory: &Path) -> Result<()> {
    let databases = Loaded::<Database>::read(directory).await.servers;
    for database in databases {
        let server = Server::new(database.instance)?;
        match reload(&server).await {
            // A failure would keep the unit from reloading the agent.
            Err(Error::Blocked(why)) => sitegate_host::errln!("warning: {why}"),
            // A reload may repair a server that refuses sessions.
            done => done.or_else(|_| server.reload())?,
        }
    }
    Ok(())
}

/// Reloads a server, and fails if it rejects any of its files or settings.
async fn reload(server: &Server) -> Result<()> {
    let session = server.connect().await?;
    let mut settings = Settings::default();
    settings.refresh(&session).await?;
    server.reload()?;
    settings.mistake.or(rejected(server, &session).await?).map_or(Ok(()), |why| Err(Error::Blocked(why)))
}

enum Duty<'a> {
    Primary(Primary<'a>),
    Standby(Standby<'a>),
}

impl Duty<'_> {
    /// Carries out an operator's request; `None` if it has to wait.
    async fn deal_with(&mut self, request: Request, server: &Server) -> Option<Result<()>> {
        let refuse = |why: &str| Some(Err(Error::Blocked(why.to_owned())));
        match (request, self) {
            // The next pass reads the flag.
            (Request::Maintenance | Request::Resume, _) => Some(Ok(())),
            (Request::Restart, Self::Primary(_)) => {
                Some(startup::test(server, server.connect().await.ok().as_ref(), "request").await)
            }
            (Request::Restart, Self::Standby(standby)) => standby.restart_on_request().await.transpose(),
            (Request::Reload, _) => Some(reload(server).await),
            (Request::Reinit, Self::Primary(_)) => refuse("it is the primary"),
            (Request::Reinit, Self::Standby(standby)) => standby.reinit().await.transpose(),
            _ => refuse("its agent is too old for this"),
        }
    }
}

/// Looks after one server. Reports, requests and reviews run beside the passes, so that none waits for
/// another.
async fn tend(server: &Server, password: &str) {
    let marks = server.instance.marks();
    let reporter = Reporter::default();
    let product = Postgres::new(server);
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
                (Err(error), _) => Pass::new(ServerRole::Stopped).failing(&error),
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
    tokio::join!(passes, reporter.run(&product, &marks), requests.run(), review::run(server, &reporter));
}
