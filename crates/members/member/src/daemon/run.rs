//! Assembles a daemon, runs it, and shuts it down.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use axum::Router;
use sitegate_config::Configuration;
use sitegate_host::causes::with_causes;
use sitegate_host::clock::{boot_id, clock_id};
use sitegate_host::durable::DurableError;
use sitegate_host::log::{self, LogFilter};
use sitegate_host::message::printed;
use sitegate_host::modes::{PUBLIC_DIRECTORY, prepare_directory};
use sitegate_protocol::{Nonce, Start};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep_until};
use tracing::{error, info, warn};

use super::exit::Exit;
use super::failure::Failure;
use super::goodbye::{say_goodbye, status_line};
use super::load::Setup;
use super::program::Program;
use super::reload::Reloader;
use super::signals::{ServiceCommand, Signals};
use crate::api::{Api, ApiThread, AttributeSocket, Limits, Server, serve_socket};
use crate::daemon::arguments::Arguments;
use crate::daemon::service::Service;
use crate::event_loop::{self, Ended, EventLoop, Handle, Parts, Request};
use crate::journal::content::{Process, Stop};
use crate::journal::formation::{RETIRED, describe_membership};
use crate::journal::{Content, Draft, Journal, Moment};
use crate::peers::port::{Port, listen};
use crate::peers::{Inbox, Peers};
use crate::problems::{DiskProbe, Monitor};
use crate::reload::follow;
use crate::reload::member_list::{self, AdmitError};
use crate::site::{PeerClients, SitePort, SiteWires};
use crate::state::shared::{HostFiles, Shared};
use crate::store::older::{heed_mark, mark_copy};
use crate::store::{CommitProof, Loaded, OpenError, open_once_free};
use crate::tls::MemberTls;

/// The journal's directory in the state directory.
const JOURNAL: &str = "journal";
/// How many requests to reload may wait. More would only load the same files again.
const RELOADS_WAITING_MAX: usize = 4;
/// How long to wait for the store at the start: an earlier process may be about to end, or a hand-over may be
/// delivering the store.
const FREE_WITHIN: Duration = Duration::from_secs(3);
/// The interval between status lines for the service manager.
const STATUS_EVERY: Duration = Duration::from_secs(5);
/// How long a stop waits for a running commit.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// How long the journal may take to reach the disk at the end.
const SYNC_WITHIN: Duration = Duration::from_secs(2);

/// Runs the daemon until it is stopped or fails.
pub(super) fn run(
    program: &Program,
    arguments: &Arguments,
    configuration: Configuration,
) -> Result<Exit, Failure> {
    let failed = |error: &dyn std::error::Error, hint: &str| Failure::new(Exit::Failed, error, hint);
    let logging =
        log::start(&configuration.local.log).map_err(|e| failed(&e, "choose another [log] format"))?;
    let exit = begin(program, arguments, configuration, logging.filter()).unwrap_or_else(|failure| {
        // Through the log's thread, so that the process ends even if standard error blocks.
        logging.say(&printed(&failure.text));
        failure.exit
    });
    logging.flush();
    Ok(exit)
}

fn begin(
    program: &Program,
    arguments: &Arguments,
    configuration: Configuration,
    filter: LogFilter,
) -> Result<Exit, Failure> {
    let failed = |error: &dyn std::error::Error, hint: &str| Failure::new(Exit::Failed, error, hint);
    if let Some(text) = (program.refusal)(&arguments.directory, &configuration) {
        return Err(Failure { exit: Exit::Configuration, text });
    }
    let (configuration, found) = find(configuration, &arguments.directory)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|e| failed(&e, ""))?;
    configuration.warnings().iter().for_each(|warning| warn!("{warning}"));
    if configuration.is_retired() {
        warn!("{RETIRED}");
    }
    let setup = Setup { program: *program, arguments: Arc::new(arguments.clone()) };
    let ended = runtime.block_on(live(&setup, configuration, filter, found));
    // The remaining threads only read, so they need not be waited for.
    runtime.shutdown_background();
    ended
}

/// The store and the other state that the start has opened.
struct Found {
    tls: MemberTls,
    loaded: Loaded,
    proof: CommitProof,
    proven: bool,
    boot: u128,
    journal: Journal,
}

/// Opens the store, and returns the configuration that goes with it.
fn find(configuration: Configuration, directory: &Path) -> Result<(Configuration, Found), Failure> {
    let local = &configuration.local;
    let tls = MemberTls::load(&local.tls, &configuration.formation, &local.name)?;
    let mut loaded = open_once_free(&configuration, FREE_WITHIN).map_err(|error| {
        let exit = match error {
            OpenError::Locked(_) | OpenError::Migration { .. } | OpenError::Failed { .. } => Exit::Failed,
            _ => Exit::Store,
        };
        Failure::new(exit, &error, error.advice())
    })?;
    let machine = |error: &dyn std::error::Error, hint: &str| Failure::new(Exit::Failed, error, hint);
    let configuration = follow::at_start(configuration, &loaded.durable, directory)?;
    let local = &configuration.local;
    member_list::admit(&configuration, &local.state_dir.join(JOURNAL), &loaded.durable).map_err(|error| {
        match error {
            AdmitError::Other(_) => Failure::new(Exit::Configuration, &error, member_list::ADVICE),
            AdmitError::Later(_) => {
                Failure::new(Exit::Store, &error, "run the version of sitegate that wrote it")
            }
            AdmitError::File(_) => machine(&error, "the state directory must be writable"),
        }
    })?;
    make_runtime_dir(&local.runtime_dir)
        .map_err(|e| machine(&e, "correct `runtime-dir` in member.toml, or its owner and mode"))?;
    let boot_id = boot_id().map_err(|e| machine(&e, "is /proc mounted?"))?;
    let proof = CommitProof::open(&local.runtime_dir, &boot_id, loaded.durable.own.identity)
        .map_err(|e| machine(&e, "correct the owner and mode of `runtime-dir`"))?;
    mark_copy(&loaded, &local.state_dir, proof.proves(loaded.lsn))
        .and_then(|()| heed_mark(&mut loaded, &local.state_dir))
        .map_err(|e| machine(&e, "the state directory must be writable"))?;
    let journal = Journal::open(&local.state_dir.join(JOURNAL))
        .map_err(|e| machine(&e, "correct the owner and mode of `state-dir`"))?;
    let proven = proof.proves(loaded.lsn);
    let boot = u128::from_str_radix(&boot_id.replace('-', ""), 16).unwrap_or_default();
    Ok((configuration, Found { tls, loaded, proof, proven, boot, journal }))
}

fn make_runtime_dir(directory: &Path) -> Result<(), DurableError> {
    prepare_directory(directory, PUBLIC_DIRECTORY)
        .map_err(DurableError::on("create the directory", directory))
}

/// The parts that run beside the loop.
struct Alive {
    shared: Arc<Shared>,
    handle: Handle,
    journal: Journal,
    service: Service,
    reloads: mpsc::Sender<crate::api::Reload>,
    api: ApiThread,
    attribute_socket: Arc<AttributeSocket>,
    disk: Arc<DiskProbe>,
}

async fn live(
    setup: &Setup,
    configuration: Configuration,
    filter: LogFilter,
    found: Found,
) -> Result<Exit, Failure> {
    let failed = |error: &dyn std::error::Error, hint: &str| Failure::new(Exit::Failed, error, hint);
    let mut signals = Signals::new().map_err(|e| failed(&e, ""))?;
    sitegate_sys::repeat_early_hangup();
    let listeners = listen(&configuration.local.listen).map_err(|e| {
        failed(&e, "check whether the daemon is already running, and `listen` in member.toml")
    })?;
    let socket = configuration.local.socket.clone();
    let socket_group = configuration.local.socket_group.clone();
    let (driver, alive, router) = assemble(setup, configuration, filter, found, listeners)?;
    let bound = {
        let _there = alive.api.enter();
        Server::bind(&socket, router)
    };
    let server = bound
        .map_err(|e| failed(&e, "correct `socket` in member.toml, or the owner and mode of its directory"))?;
    // A failure is not fatal: the site's tickets matter more than the group's access.
    if let Some(Err(error)) = socket_group.map(|group| group.own(&socket)) {
        error!("{error}");
    }
    alive.api.spawn(serve_socket(server));
    alive.attribute_socket.follow(&alive.shared.configuration.get().local);
    alive.service.ready();
    alive.note_start(setup);
    tokio::spawn(member_list::record_once_bootstrapped(alive.handle.clone(), Arc::clone(&alive.shared)));
    let ended = watch(driver, &alive, &mut signals).await;
    alive.service.stopping();
    if matches!(ended, Ended::Stopped) {
        say_goodbye(&alive.handle, &alive.shared).await;
        alive.disk.stop().await;
    }
    let exit = alive.end(&ended);
    if let (Exit::Success, Some(nodes)) = (exit, alive.shared.nodes.get()) {
        nodes.hand_over(alive.shared.configuration.get()).await;
    }
    // The socket would be useless without the daemon.
    let _ = std::fs::remove_file(&socket);
    alive.attribute_socket.close(&socket);
    Ok(exit)
}

fn assemble(
    setup: &Setup,
    configuration: Configuration,
    filter: LogFilter,
    found: Found,
    listeners: Vec<TcpListener>,
) -> Result<(EventLoop, Alive, Router), Failure> {
    let machine = |error: &dyn std::error::Error| Failure::new(Exit::Failed, error, "");
    let Found { tls, loaded, proof, proven, boot, journal } = found;
    let shared = Arc::new(Shared::new(configuration, tls, boot));
    shared.files.get_or_init(|| HostFiles {
        directory: setup.arguments.directory.clone(),
        check: setup.program.check,
    });
    let (inbox, frames) = Inbox::new();
    let peers = Arc::new(Peers::new(Arc::clone(&shared), inbox));
    let wires = setup.program.attach.map(|attach| (attach, SiteWires::new()));
    let (site, to_attach) = match wires {
        Some((attach, SiteWires { end, work, events, reload })) => {
            (Some(end), Some((attach, work, events, reload)))
        }
        None => (None, None),
    };
    let identity = loaded.durable.own.identity;
    let random = || getrandom::u64().map_err(|error| machine(&error));
    let service = Service::from_environment();
    let parts = Parts {
        durable: loaded.durable,
        store: loaded.store,
        proof,
        start: Start { nonce: Nonce(random()?), seed: random()?, lsn: loaded.lsn, proven },
        shared: Arc::clone(&shared),
        peers: Arc::clone(&peers),
        frames,
        journal: journal.clone(),
        site,
        service: service.clone(),
    };
    let (driver, handle) = EventLoop::start(parts).map_err(|error| machine(&error))?;
    let mut site_reload = None;
    let more = to_attach.map(|(attach, work, events, reload)| {
        site_reload = Some(reload.clone());
        attach(SitePort {
            work,
            events,
            identity,
            reload,
            shared: Arc::clone(&shared),
            journal: journal.clone(),
            incarnation: driver.life().incarnation,
            handle: handle.clone(),
            directory: setup.arguments.directory.clone(),
            clients: PeerClients { shared: Arc::clone(&shared), resolver: peers.resolver().clone() },
        })
    });
    let (reloads, queue) = mpsc::channel(RELOADS_WAITING_MAX);
    let api = Arc::new(Api {
        shared: Arc::clone(&shared),
        peers: Arc::clone(&peers),
        handle: handle.clone(),
        journal: journal.clone(),
        reloads: reloads.clone(),
        commands: AtomicU64::new(1),
        limits: Limits::default(),
        monitor: Monitor::default(),
    });
    shared.outlook.get_or_init(|| api.monitor.outlook.subscribe());
    let counted = Arc::clone(&shared);
    let disk = DiskProbe::start(&shared.configuration.get().local.state_dir, move || {
        counted.metrics.commits.count.get()
    });
    let disk = Arc::new(disk.map_err(|error| machine(&error))?);
    api.monitor.disk.get_or_init(|| Arc::clone(&disk));
    let router = Arc::clone(&api).router(more.unwrap_or_default());
    let thread = ApiThread::start().map_err(|error| machine(&error))?;
    thread.spawn(crate::api::follow_older_members(Arc::clone(&api)));
    thread.spawn(crate::api::record_slow_starts(Arc::clone(&api)));
    thread.spawn(crate::api::keep_assessing(Arc::clone(&api)));
    thread.spawn(crate::api::record_events(api));
    let port = Port::new(Arc::clone(&shared), Arc::clone(&peers), router.clone(), thread.clone());
    let port = Arc::new(port);
    for listener in listeners {
        tokio::spawn(Arc::clone(&port).serve(listener));
    }
    peers.call();
    let attribute_socket = Arc::new(AttributeSocket::new(router.clone(), thread.clone()));
    let reloader = Reloader {
        attribute_socket: Arc::clone(&attribute_socket),
        setup: setup.clone(),
        shared: Arc::clone(&shared),
        peers,
        handle: handle.clone(),
        filter,
        site: site_reload,
        service: service.clone(),
        journal: journal.clone(),
    };
    tokio::spawn(reloader.serve(queue));
    Ok((
        driver,
        Alive { shared, handle, journal, service, reloads, api: thread, attribute_socket, disk },
        router,
    ))
}

/// Runs the loop and handles signals until the loop ends.
async fn watch(driver: EventLoop, alive: &Alive, signals: &mut Signals) -> Ended {
    let mut driver = std::pin::pin!(driver.run());
    let mut status = interval(STATUS_EVERY);
    let mut stop_by: Option<Instant> = None;
    loop {
        tokio::select! {
            ended = &mut driver => return ended,
            () = sleep_until(stop_by.unwrap_or_else(Instant::now)), if stop_by.is_some() => {
                warn!("stopping without waiting for a commit that hangs");
                return Ended::Stopped;
            }
            command = signals.next() => match command {
                ServiceCommand::Reload => alive.reload(),
                ServiceCommand::Stop if stop_by.is_none() => {
                    stop_by = Some(Instant::now() + STOP_WITHIN);
                    let handle = alive.handle.clone();
                    tokio::spawn(async move { handle.ask(Request::Stop).await });
                }
                ServiceCommand::Stop => {}
            },
            _ = status.tick() => {
                tokio::spawn(status_line(alive.handle.clone(), Arc::clone(&alive.shared), alive.service.clone()));
            }
        }
    }
}

impl Alive {
    fn reload(&self) {
        let (reply, _nobody_waits) = tokio::sync::oneshot::channel();
        if self.reloads.try_send(reply).is_err() {
            info!("a reload is already pending");
        }
    }

    /// Writes the first journal entry of a process, with the context that `verify` needs for the rest.
    fn note_start(&self, setup: &Setup) {
        let text = format!("{} {} has started", setup.program.name, env!("CARGO_PKG_VERSION"));
        let configuration = self.shared.configuration.get();
        let formation = &configuration.formation;
        let process = Process {
            id: Some(configuration.me().id.get()),
            member: Some(self.shared.names.name(self.shared.names.me())),
            formation: Some(formation.name.to_string()),
            members: formation.members.iter().map(|m| (m.name.to_string(), m.id.get())).collect(),
            // Without the clock's ID, this member's times cannot be compared with another's. The rest of the
            // entry is still valid.
            clock: clock_id().ok(),
            max_clock_drift_ppm: Some(formation.max_clock_drift.ppm().into()),
        };
        self.note(text, Content::Started(process));
        if let Some(membership) = &configuration.committed().membership {
            let (text, detail) = describe_membership(membership);
            self.note(text, Content::Membership(detail));
        }
    }

    fn note(&self, text: String, content: Content) {
        info!("{text}");
        let draft = Draft::new(text, content);
        self.shared.metrics.journal_lost.add(self.journal.write(vec![draft], Moment::new(event_loop::now())));
    }

    fn end(&self, ended: &Ended) -> Exit {
        let text = with_causes(ended);
        let exit = match ended {
            Ended::Stopped => Exit::Success,
            Ended::Commit(_) | Ended::StoodDown => Exit::Disk,
            Ended::StartAgain => Exit::StartAgain,
            Ended::DiskGone | Ended::Alarm(_) => Exit::Failed,
        };
        if exit != Exit::Success {
            error!("{text}");
        }
        self.note(text, Content::Stopped(Stop { failed: Some(exit != Exit::Success) }));
        self.journal.sync(SYNC_WITHIN);
        exit
    }
}
