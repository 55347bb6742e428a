//! The API client of the command line, and the ways in which it reaches a member.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use sitegate_api::{Client, Connect, Connecting, Connection};
use sitegate_config::{Address, attribute_socket};
use sitegate_member::net::Resolver;
use sitegate_member::tls::{Credentials, Service, call, handshake};
use sitegate_setup::own_site;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::place::{Place, PlaceArgs};
use sitegate_setup::ssh::args::SshArgs;
use sitegate_setup::ssh::tunnel;
use sitegate_terminal::connection::not_connected_tls;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

/// How long a member may take to accept a connection. Looking up its name takes as long as the host's
/// resolver allows.
const CONNECT_MAX: Duration = Duration::from_secs(5);

/// How long one of several addresses is tried before the next joins in.
const HEAD_START: Duration = Duration::from_millis(250);
/// How long the members' ports are tried before ssh is.
const SSH_AFTER: Duration = Duration::from_secs(1);
/// How long one ssh login is tried before the next joins in.
const SSH_HEAD_START: Duration = Duration::from_millis(1500);
/// The address that this process has last reached through ssh.
static LAST_TUNNEL: Mutex<Option<Address>> = Mutex::new(None);
/// How long a command may be held up by [`refresh`]. It covers a login through ssh.
const REFRESH_MAX: Duration = Duration::from_secs(5);

/// A client for the member at `place`. It does not connect yet.
pub(crate) fn client_of(place: Place) -> Client {
    let resolver = Resolver::for_command();
    let client = match place {
        Place::Socket(path) => Client::unix(usable(path)),
        Place::Here(socket, directory) => own_site::client(usable(socket), directory),
        Place::Member(addresses, credentials, ssh) => {
            Client::new(Remote { addresses, credentials: credentials.into(), resolver, ssh })
        }
    };
    client.on_behalf_of(std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty()))
}

/// The attribute writers' socket if this user may only connect to that one, and otherwise `socket`.
fn usable(socket: PathBuf) -> PathBuf {
    let limited = attribute_socket(&socket);
    let is_limited =
        access(&socket, Access::WRITE_OK) == Err(Errno::ACCESS) && access(&limited, Access::WRITE_OK).is_ok();
    if is_limited { limited } else { socket }
}

/// Any member, over TLS. Unlike [`Client::tls`], this tries the addresses of a name side by side, as the
/// daemons do.
#[derive(Debug)]
struct Remote {
    /// The addresses to try, at least one.
    addresses: Vec<Address>,
    credentials: Arc<Credentials>,
    resolver: Resolver,
    ssh: SshArgs,
}

impl Remote {
    /// Returns the first connection that succeeds. Each address gets a head start on the next.
    async fn open(&self) -> Result<Box<dyn Connection>, Failure> {
        let mut calls = JoinSet::new();
        for (rank, address) in (0..).zip(self.addresses.clone()) {
            let resolver = self.resolver.clone();
            let tls = self.credentials.client_to_any(Service::Api);
            calls.spawn(async move {
                sleep(HEAD_START * rank).await;
                call(&resolver, &address, tls, CONNECT_MAX)
                    .await
                    .map(|stream| Box::new(stream) as Box<dyn Connection>)
                    .map_err(|error| not_connected_tls(&address, &error))
            });
        }
        for (delay, address) in self.tunnels() {
            calls.spawn(through_ssh(delay, self.ssh.clone(), address, Arc::clone(&self.credentials)));
        }
        let mut failures = Vec::new();
        while let Some(called) = calls.join_next().await {
            match called.expect("a call does not panic") {
                Ok(stream) => return Ok(stream),
                Err(failure) => failures.push(failure),
            }
        }
        if failures.len() > 1 && failures.iter().all(|failure| failure.exit == Exit::Unreachable) {
            let causes: Vec<&str> = failures.iter().map(Failure::text).collect();
            return Err(Failure::new(Exit::Unreachable, format!("no member answers: {}", causes.join("; ")))
                .hint("check DNS and the firewall, name another address with --member, or add --ssh"));
        }
        Err(failures
            .into_iter()
            .min_by_key(|failure| failure.exit == Exit::Unreachable)
            .expect("there is an address"))
    }

    /// The addresses to try through ssh, each with its delay. Once ssh has worked, the port gets no head
    /// start any more.
    fn tunnels(&self) -> impl Iterator<Item = (Duration, Address)> {
        let last = LAST_TUNNEL.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut addresses = self.addresses.clone();
        addresses.retain(|address| self.ssh.may_log_in(&address.host.to_string()));
        addresses.sort_by_key(|address| Some(address) != last.as_ref());
        let first = if last.is_some() { Duration::ZERO } else { SSH_AFTER };
        (0..).zip(addresses).map(move |(rank, address)| (first + SSH_HEAD_START * rank, address))
    }
}

async fn through_ssh(
    delay: Duration,
    ssh: SshArgs,
    address: Address,
    credentials: Arc<Credentials>,
) -> Result<Box<dyn Connection>, Failure> {
    sleep(delay).await;
    let unreached = |error| not_connected_tls(&format_args!("{address} through ssh"), &error);
    let stream = tunnel::connect(&ssh, &address).await.map_err(unreached)?;
    let stream =
        handshake(stream, credentials.client_to_any(Service::Api), CONNECT_MAX).await.map_err(unreached)?;
    *LAST_TUNNEL.lock().unwrap_or_else(PoisonError::into_inner) = Some(address);
    Ok(Box::new(stream))
}

impl Connect for Remote {
    fn connect(&self) -> Connecting<'_> {
        Box::pin(async { Ok(self.open().await?) })
    }

    fn name(&self) -> String {
        self.addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(" or ")
    }
}

/// Fetches the configuration in force, to update this machine's remembered copy. A failure leaves the copy
/// unchanged.
pub(crate) async fn refresh(place: &PlaceArgs) {
    let is_remote = |found: &Place| matches!(found, Place::Member(..));
    let found =
        place.resolve().ok().filter(|found| is_remote(found) || place.own_setup_directory().is_some());
    let Some(client) = found.map(client_of) else { return };
    if let Ok(Ok(config)) = timeout(REFRESH_MAX, client.config(None)).await {
        place.remember(&config);
    }
}
