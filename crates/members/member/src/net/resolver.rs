//! Looks names up with `getaddrinfo(3)`, and remembers their last good addresses.
//!
//! A lookup takes as long as the host's configuration says, and cannot be cancelled. It therefore runs on a
//! thread of its own, at most one for each name, and callers that stop waiting find its result the next time.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fmt, io, thread};

use sitegate_config::{Address, Host};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};

use super::address_file;
use super::race::first_success;
use crate::peers::repeats::{Repeats, Tally};

/// How long a lookup is waited for when earlier addresses are known.
const FRESH_WITHIN: Duration = Duration::from_millis(100);
/// A lookup that runs for longer is reported as the cause of a failure. Daemons wait no longer for it.
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// The shortest pause between two lookups of one name.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The most lookups at a time. The shipped units allow 64 threads.
const THREADS_MAX: usize = 24;
/// The most addresses that are kept for one name.
const ADDRESSES_MAX: usize = 16;

type LookUp = dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync;

/// Turns configured addresses into socket addresses. Clones share one cache.
#[derive(Clone)]
pub struct Resolver(Arc<Inner>);

struct Inner {
    look_up: Box<LookUp>,
    /// The file that keeps the cache across restarts. Only daemons have one.
    file: Option<PathBuf>,
    names: Mutex<BTreeMap<String, watch::Sender<Name>>>,
    threads: Arc<Semaphore>,
    saving: Mutex<()>,
}

/// The cached state of one name.
#[derive(Default)]
struct Name {
    /// The result of the last lookup that succeeded.
    addresses: Vec<SocketAddr>,
    /// Why the last lookup failed, if it did.
    error: Option<String>,
    running_since: Option<Instant>,
    finished: Option<Instant>,
    repeats: Repeats,
}

impl Name {
    /// Why the name's lookup is failing or slow, if it is.
    fn trouble(&self) -> Option<String> {
        let is_slow = self.running_since.is_some_and(|since| since.elapsed() >= SLOW_AFTER);
        match &self.error {
            Some(error) => Some(format!("the DNS lookup failed: {error}")),
            None => is_slow.then(|| "the DNS lookup is still pending".to_owned()),
        }
    }
}

/// Why no address of a host could be reached.
#[derive(Debug)]
pub struct Unreached<E> {
    /// Each address with its error.
    pub attempts: Vec<(SocketAddr, E)>,
    /// The error of the name's lookup, if there is one.
    dns: Option<String>,
    is_name: bool,
}

impl Resolver {
    /// A resolver for a program that connects once. It waits for as long as a lookup takes.
    #[must_use]
    pub fn for_command() -> Self {
        Self::with_look_up(None, system)
    }

    /// A resolver for a program that keeps retrying. It does not wait for slow lookups, and caches addresses
    /// in `file`.
    #[must_use]
    pub fn for_daemon(file: PathBuf) -> Self {
        Self::with_look_up(Some(file), system)
    }

    /// As [`for_daemon`](Self::for_daemon) with a `file`, and else as [`for_command`](Self::for_command), but
    /// with `look_up` in place of the host's resolver.
    pub fn with_look_up(
        file: Option<PathBuf>,
        look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
    ) -> Self {
        let known = file.as_deref().map(address_file::load).unwrap_or_default().into_iter();
        let names =
            known.map(|(name, addresses)| (name, watch::Sender::new(Name { addresses, ..Name::default() })));
        Self(Arc::new(Inner {
            look_up: Box::new(look_up),
            file,
            names: Mutex::new(names.collect()),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
            saving: Mutex::default(),
        }))
    }

    /// Looks up all `addresses` in the background, so that those which are not needed yet are known when DNS
    /// fails. Forgets all others.
    pub fn track<'a>(&self, addresses: impl Iterator<Item = &'a Address>) {
        let wanted: BTreeSet<String> = addresses.filter_map(query).collect();
        self.names().retain(|name, _| wanted.contains(name));
        for name in &wanted {
            self.refresh(name);
        }
    }

    /// The names whose lookups fail or are slow, each with the reason.
    #[must_use]
    pub fn troubles(&self) -> Vec<(String, String)> {
        self.names()
            .iter()
            .filter_map(|(name, state)| Some((name.clone(), state.borrow().trouble()?)))
            .collect()
    }

    /// Runs `attempt` on the socket addresses of `address`, as [`first_success`] does.
    ///
    /// # Errors
    /// The name has no known address, or all attempts fail.
    pub async fn reach<T: Send + 'static, E: Send + 'static, F>(
        &self,
        address: &Address,
        stagger: Duration,
        attempt: impl Fn(SocketAddr) -> F,
    ) -> Result<T, Unreached<E>>
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let (sockets, dns) = match &address.host {
            Host::Ip(ip) => (vec![SocketAddr::new(*ip, 0)], None),
            Host::Name(_) => self.resolve(&query(address).unwrap_or_default()).await,
        };
        let one = |mut socket: SocketAddr| {
            socket.set_port(address.port);
            let attempt = attempt(socket);
            async move { attempt.await.map_err(|error| (socket, error)) }
        };
        let attempts: Vec<_> = sockets.into_iter().map(one).collect();
        let is_name = matches!(address.host, Host::Name(_));
        first_success(stagger, attempts).await.map_err(|attempts| Unreached { attempts, dns, is_name })
    }

    /// The best addresses that can be had now, and what is wrong with the lookup.
    async fn resolve(&self, name: &str) -> (Vec<SocketAddr>, Option<String>) {
        let mut state = self.refresh(name).subscribe();
        let (running_since, is_known) = {
            let state = state.borrow();
            (state.running_since, !state.addresses.is_empty())
        };
        if let Some(since) = running_since {
            let finished = async { drop(state.wait_for(|state| state.running_since.is_none()).await) };
            if is_known || self.0.file.is_some() {
                let _ = timeout_at(since + if is_known { FRESH_WITHIN } else { SLOW_AFTER }, finished).await;
            } else {
                finished.await;
            }
        }
        let state = state.borrow();
        (state.addresses.clone(), state.trouble())
    }

    /// Starts a lookup, unless one is running or has just finished.
    fn refresh(&self, name: &str) -> watch::Sender<Name> {
        let state = self.names().entry(name.to_owned()).or_default().clone();
        let is_due = state.send_if_modified(|state| {
            let is_due =
                state.running_since.is_none() && state.finished.is_none_or(|at| at.elapsed() >= PAUSE_MIN);
            if is_due {
                state.running_since = Some(Instant::now());
            }
            is_due
        });
        if is_due {
            tokio::spawn(self.clone().look_up(name.to_owned(), state.clone()));
        }
        state
    }

    async fn look_up(self, name: String, state: watch::Sender<Name>) {
        let permit = Arc::clone(&self.0.threads).acquire_owned().await;
        let work = {
            let name = name.clone();
            let state = state.clone();
            move || {
                let _permit = permit;
                if record(&name, &state, (self.0.look_up)(&name)) {
                    self.save();
                }
            }
        };
        // This is not one of tokio's threads, because a runtime waits for those before a command can exit.
        if let Err(error) = thread::Builder::new().name("lookup".into()).spawn(work) {
            record(&name, &state, Err(error));
        }
    }

    fn save(&self) {
        let Some(file) = &self.0.file else { return };
        let _alone = self.0.saving.lock();
        let known =
            self.names().iter().map(|(name, it)| (name.clone(), it.borrow().addresses.clone())).collect();
        address_file::save(file, known);
    }

    fn names(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<Name>>> {
        self.0.names.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Resolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resolver").field("file", &self.0.file).finish_non_exhaustive()
    }
}

impl<E> Unreached<E> {
    /// Whether the lookup of the name fails or is slow.
    pub const fn is_unresolved(&self) -> bool {
        self.dns.is_some()
    }

    /// All causes in one line, with `explain` for those of the attempts.
    pub fn describe(&self, explain: impl Fn(&E) -> String) -> String {
        let one = |(socket, error): &(SocketAddr, E)| {
            if self.is_name { format!("{}: {}", socket.ip(), explain(error)) } else { explain(error) }
        };
        let attempts = self.attempts.iter().map(one).collect::<Vec<_>>().join(", ");
        match &self.dns {
            None => attempts,
            Some(dns) if attempts.is_empty() => dns.clone(),
            Some(dns) => format!("{dns}; at its last known address {attempts}"),
        }
    }
}

/// Ends a lookup. Returns whether the name has other addresses than before.
fn record(name: &str, state: &watch::Sender<Name>, found: io::Result<Vec<SocketAddr>>) -> bool {
    let mut has_changed = false;
    state.send_modify(|state| {
        let now = Instant::now();
        state.running_since = None;
        state.finished = Some(now);
        match found {
            Ok(mut addresses) => {
                addresses.truncate(ADDRESSES_MAX);
                has_changed = BTreeSet::from_iter(&addresses) != BTreeSet::from_iter(&state.addresses);
                state.addresses = addresses;
                state.error = None;
                if state.repeats.succeeded() > 0 {
                    info!(name, "the DNS lookup is working again");
                }
            }
            Err(error) => {
                let text = error.to_string();
                let why = text.trim_start_matches("failed to lookup address information: ");
                // Without addresses, the connecting task reports the failure.
                if !state.addresses.is_empty()
                    && let Some(Tally { failures, for_s }) = state.repeats.failed(why, now.into_std())
                {
                    warn!(
                        name,
                        why, failures, for_s, "the DNS lookup failed; using the last known addresses"
                    );
                }
                state.error = Some(why.to_owned());
            }
        }
    });
    has_changed
}

/// The name to look up, unless `address` needs no lookup.
fn query(address: &Address) -> Option<String> {
    match &address.host {
        Host::Ip(_) => None,
        Host::Name(name) => Some(if address.is_absolute { format!("{name}.") } else { name.clone() }),
    }
}

fn system(name: &str) -> io::Result<Vec<SocketAddr>> {
    let found = (name, 0).to_socket_addrs().or_else(|error| match name.strip_suffix('.') {
        // Entries of /etc/hosts do not match a name that ends in a dot.
        Some(name) => (name, 0).to_socket_addrs(),
        None => Err(error),
    });
    let addresses: Vec<SocketAddr> = found?.collect();
    if addresses.is_empty() { Err(io::Error::other("the name has no address")) } else { Ok(addresses) }
}
