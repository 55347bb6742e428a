//! The health check for load balancers, in plain HTTP (docs/clients.md).
//!
//! Anybody may connect, so it has a thread of its own, reads only what the member's loop has published, and
//! changes nothing.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::http::header::CACHE_CONTROL;
use axum::response::IntoResponse;
use axum::routing::get;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use sitegate_api::postgres::{IN_SYNC, InSync, READABLE};
use sitegate_config::{Listen, handed_back_file};
use sitegate_host::causes::with_causes;
use sitegate_host::service::ServiceManager;
use sitegate_member::api::ApiThread;
use sitegate_member::event_loop::{Handle, now};
use sitegate_member::peers::port::listen;
use sitegate_member::site::SitePort;
use sitegate_member::state::shared::Shared;
use sitegate_protocol::{LocalState, Suspension, TicketName};
use tokio::io::{self, AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinHandle, yield_now};
use tokio::time::{sleep, timeout};
use tracing::{error, info};

use crate::started::Started;

/// The most open connections of one listener. A new one closes the oldest, so that idle clients cannot lock a
/// load balancer out.
const CONNECTIONS_MAX: usize = 256;
/// How long a connection may last. Each carries one request.
const CONNECTION_WITHIN: Duration = Duration::from_secs(5);
/// The longest head of a request, in bytes; the least that hyper allows.
const HEAD_BYTES_MAX: usize = 8 * 1024;
/// The pause after a failure to listen or to accept.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone)]
struct Site {
    started: Started,
    handle: Handle,
    /// The directory of the configuration.
    directory: Arc<std::path::Path>,
}

/// The listeners of `health-listen`.
#[derive(Debug)]
pub(super) struct Listeners {
    shared: Arc<Shared>,
    router: Router,
    /// The listeners' thread, which starts with the first listener.
    thread: Option<ApiThread>,
    tasks: BTreeMap<SocketAddr, AbortHandle>,
    /// The sockets that systemd has kept open since the last process, until they are served.
    kept: BTreeMap<SocketAddr, std::net::TcpListener>,
}

impl Listeners {
    pub(super) fn start(shared: &Arc<Shared>, port: &SitePort, started: &Started) -> Self {
        let router = Router::new()
            .route("/tickets/{*ticket}", get(check).options(check))
            .route("/standbys/{*ticket}", get(check_standby).options(check_standby))
            .fallback(async || (StatusCode::NOT_FOUND, "ask for /tickets/NAME\n"))
            .with_state(Site {
                started: started.clone(),
                handle: port.handle.clone(),
                directory: port.directory.as_path().into(),
            });
        let kept = sitegate_sys::take_passed_descriptors().into_iter().map(std::net::TcpListener::from);
        let kept = kept.filter_map(|socket| Some((socket.local_addr().ok()?, socket))).collect();
        let mut listeners =
            Self { shared: Arc::clone(shared), router, thread: None, tasks: BTreeMap::new(), kept };
        listeners.follow_configuration();
        listeners
    }

    /// Serves the configured addresses, and no others. A failure is only reported: the site's tickets matter
    /// more.
    pub(super) fn follow_configuration(&mut self) {
        let addresses = &self.shared.configuration.get().local.health_listen;
        let ended = self.tasks.extract_if(.., |address, _| !addresses.contains(address));
        let ended = ended.inspect(|(_, task)| task.abort()).map(|(address, _)| address);
        let unused =
            self.kept.extract_if(.., |address, _| !addresses.contains(address)).map(|(address, _)| address);
        ended
            .chain(unused)
            .for_each(|address| ServiceManager::from_environment().forget(&stored_name(address)));
        if self.thread.is_none() && !addresses.is_empty() {
            let failed =
                |error: &io::Error| error!(%error, "cannot answer the health checks of load balancers");
            self.thread = ApiThread::start().inspect_err(failed).ok();
        }
        let Some(thread) = &self.thread else { return };
        for &address in addresses {
            let kept = self.kept.remove(&address);
            let listen = || thread.spawn(serve(address, kept, self.router.clone(), Arc::clone(&self.shared)));
            self.tasks.entry(address).or_insert_with(listen);
        }
    }
}

async fn check(State(site): State<Site>, Path(ticket): Path<String>) -> impl IntoResponse {
    let handed_back =
        |why| handed_back_file(&site.directory, &ticket).exists().then_some("handed back").ok_or(why);
    verdict(site.serves(&ticket).await.map(|()| "started").or_else(handed_back))
}

async fn check_standby(State(site): State<Site>, Path(ticket): Path<String>) -> impl IntoResponse {
    verdict(site.is_readable(&ticket).await.map(|()| "readable"))
}

fn verdict(found: Result<&'static str, &'static str>) -> impl IntoResponse {
    let (status, text) =
        found.map_or_else(|why| (StatusCode::SERVICE_UNAVAILABLE, why), |text| (StatusCode::OK, text));
    (status, [(CACHE_CONTROL, "no-store")], format!("{text}\n"))
}

impl Site {
    /// Succeeds if this site has a PostgreSQL standby that answers queries and is in sync.
    async fn is_readable(&self, ticket: &str) -> Result<(), &'static str> {
        let name = TicketName::new(ticket).map_err(|_| "unknown ticket")?;
        let snapshot = self.handle.look().await.map_err(|_| "shutting down")?;
        let ticket = snapshot.ticket(&name).ok_or("unknown ticket")?;
        let me = snapshot.view.me;
        let own = ticket.attributes.iter().find(|(site, _)| *site == me);
        let value =
            |name| own.and_then(|(_, attributes)| attributes.of.get(name)).map(|attribute| &*attribute.value);
        if ticket.ownership.held().is_some_and(|tenancy| tenancy.site == me) || value(READABLE).is_none() {
            Err("no readable standby")
        } else if snapshot.view.suspension == Some(Suspension::Unheard) {
            Err("no quorum")
        } else if value(IN_SYNC) == Some(InSync::Yes.as_str()) {
            Ok(())
        } else {
            Err("not in sync")
        }
    }

    /// Succeeds if this site holds the ticket and has started it.
    async fn serves(&self, ticket: &str) -> Result<(), &'static str> {
        let name = TicketName::new(ticket).map_err(|_| "unknown ticket")?;
        let run = self.started.look_up(&name).await;
        // The service runs on while this daemon resumes its lease.
        if run.and_then(|run| run.inherited_until).is_some_and(|deadline| !deadline.has_passed(now())) {
            return Ok(());
        }
        let snapshot =
            self.handle.look().await.ok().or_else(|| self.handle.latest()).ok_or("shutting down")?;
        let local = snapshot.ticket(&name).ok_or("unknown ticket")?.local.as_deref();
        // A ticket that is being given up serves until its own stop is near.
        let is_held = |state| state == LocalState::Held || (state == LocalState::Stopping && run.is_some());
        let local = local.filter(|local| is_held(local.state)).ok_or("not held here")?;
        // A loop that hangs publishes nothing, while the fence daemon keeps the deadline.
        if snapshot.view.deadline(local).is_some_and(|deadline| deadline.has_passed(now())) {
            return Err("lease expired");
        }
        let has_started = !local.starting && run.is_some_and(|run| Some(run.token) == local.token);
        if has_started { Ok(()) } else { Err("not started") }
    }
}

/// The name under which systemd keeps the socket of `address`.
fn stored_name(address: SocketAddr) -> String {
    address.to_string().replace(':', "_")
}

async fn serve(
    address: SocketAddr,
    kept: Option<std::net::TcpListener>,
    router: Router,
    shared: Arc<Shared>,
) {
    let adopt = |socket: std::net::TcpListener| {
        socket.set_nonblocking(true).and_then(|()| TcpListener::from_std(socket)).ok()
    };
    let listener = match kept.and_then(adopt) {
        Some(listener) => listener,
        None => bind(address, &shared).await,
    };
    ServiceManager::from_environment().keep(&stored_name(address), listener.as_fd());
    let mut open: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(RETRY_PAUSE).await;
            continue;
        };
        open.retain(|connection| !connection.is_finished());
        if open.len() >= CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        open.push_back(tokio::spawn(answer(stream, router.clone())));
        // Connections are answered and closed as fast as they are accepted.
        yield_now().await;
    }
}

/// Keeps trying: the address may come up later, or another program may give the port back.
async fn bind(address: SocketAddr, shared: &Shared) -> TcpListener {
    loop {
        let bound = listen(&Listen::On(vec![address]));
        // All listeners share one thread.
        let mut failures = BTreeMap::clone(&shared.health_listen_failures.get());
        let had_failed = failures.remove(&address).is_some();
        failures.extend(bound.as_ref().err().map(|why| (address, with_causes(why))));
        shared.health_listen_failures.swap(failures);
        match bound {
            Ok(mut listeners) => {
                info!(%address, "answering the health checks of load balancers");
                return listeners.remove(0);
            }
            Err(why) if !had_failed => error!(
                "LOAD BALANCERS SEE THIS SITE AS DOWN: check `health-listen` in member.toml; retrying: {}",
                with_causes(&why)
            ),
            Err(_) => {}
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn answer(stream: TcpStream, router: Router) {
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).half_close(true).max_buf_size(HEAD_BYTES_MAX);
    let connection = async {
        let stream = after_proxy_header(BufReader::new(stream)).await.ok()?;
        builder.serve_connection(TokioIo::new(stream), TowerToHyperService::new(router)).await.ok()
    };
    // Load balancers reset connections as a matter of course.
    let _ = timeout(CONNECTION_WITHIN, connection).await;
}

/// Skips the header of the PROXY protocol, which a load balancer that uses it also sends with its checks. Its
/// addresses do not matter.
async fn after_proxy_header(mut stream: BufReader<TcpStream>) -> io::Result<BufReader<TcpStream>> {
    const SIGNATURE_2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
    const LINE_BYTES_MAX: u64 = 107;
    // The specification has senders write the header at once.
    let first = stream.fill_buf().await?;
    if first.starts_with(b"PROXY ") {
        (&mut stream).take(LINE_BYTES_MAX).read_until(b'\n', &mut Vec::new()).await?;
    } else if first.starts_with(SIGNATURE_2) {
        stream.read_exact(&mut [0; SIGNATURE_2.len() + 2]).await?;
        let length = stream.read_u16().await?;
        io::copy(&mut (&mut stream).take(length.into()), &mut io::sink()).await?;
    }
    Ok(stream)
}
