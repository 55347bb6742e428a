//! The local sockets of the API.

use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use sitegate_config::{Local, attribute_socket};
use sitegate_host::durable::DurableError;
use sitegate_host::modes;
use tokio::net::{UnixListener, UnixStream};
use tokio::task::AbortHandle;
use tracing::{debug, error, warn};

use super::connections::Connections;
use super::thread::ApiThread;
use super::who::Who;

/// The pause after a failed accept, for instance when the descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Only the daemon's user and group may connect.
const SOCKET_MODE: u32 = 0o660;
/// The mode that lets any user connect. Each request is checked against the user that the kernel reports.
const ATTRIBUTE_SOCKET_MODE: u32 = 0o666;

/// The server of a Unix socket.
#[derive(Debug)]
pub struct Server {
    listener: UnixListener,
    router: Router,
    connections: Connections,
    /// Maps the user id of a connection to a caller.
    who: fn(u32) -> Who,
}

impl Server {
    /// Listens on `path`, replacing any socket of an earlier process. The caller must hold the lock on the
    /// state directory.
    ///
    /// # Errors
    /// Those of `bind(2)` and `chmod(2)`, with the path.
    pub fn bind(path: &Path, router: Router) -> Result<Self, DurableError> {
        let listener = listen(path, SOCKET_MODE)?;
        Ok(Self { listener, router, connections: Connections::local(), who: |uid| Who::Local { uid } })
    }
}

fn listen(path: &Path, mode: u32) -> Result<UnixListener, DurableError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(DurableError::on("remove", path)(error)),
        _ => modes::listen(path, mode).map_err(DurableError::on("listen on", path)),
    }
}

/// The socket for `[[attribute-writer]]`. It exists only while member.toml has such a table.
#[derive(Debug)]
pub struct AttributeSocket {
    router: Router,
    thread: ApiThread,
    serving: Mutex<Option<AbortHandle>>,
}

impl AttributeSocket {
    /// Does not listen yet.
    #[must_use]
    pub const fn new(router: Router, thread: ApiThread) -> Self {
        Self { router, thread, serving: Mutex::new(None) }
    }

    /// Opens or closes the socket as `local` requires. A failure is only logged: the member's tickets matter
    /// more.
    pub fn follow(&self, local: &Local) {
        if local.attribute_writers.is_empty() {
            return self.close(&local.socket);
        }
        local.attribute_writers.warnings().iter().for_each(|warning| warn!("{warning}"));
        let mut serving = self.serving.lock().unwrap_or_else(PoisonError::into_inner);
        if serving.is_some() {
            return;
        }
        let _there = self.thread.enter();
        match listen(&attribute_socket(&local.socket), ATTRIBUTE_SOCKET_MODE) {
            Ok(listener) => {
                let router = self.router.clone();
                let connections = Connections::remote();
                let server =
                    Server { listener, router, connections, who: |uid| Who::AttributeWriter { uid } };
                *serving = Some(self.thread.spawn(serve_socket(server)));
            }
            Err(error) => {
                error!(error = &error as &dyn std::error::Error, "attribute writers cannot connect");
            }
        }
    }

    /// Stops listening beside the API's `socket`.
    pub fn close(&self, socket: &Path) {
        if let Some(serving) = self.serving.lock().unwrap_or_else(PoisonError::into_inner).take() {
            serving.abort();
        }
        // Mostly there is no such file.
        let _ = std::fs::remove_file(attribute_socket(socket));
    }
}

/// Serves the Unix socket for ever.
pub async fn serve_socket(server: Server) {
    let server = Arc::new(server);
    loop {
        match server.listener.accept().await {
            Ok((stream, _)) => {
                tokio::spawn(serve_local(Arc::clone(&server), stream));
            }
            Err(error) => {
                warn!(%error, "cannot accept a connection on the API socket");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve_local(server: Arc<Server>, stream: UnixStream) {
    // For a client in an outer PID namespace, as when this daemon is in a container, the kernel reports the
    // user but no process.
    let uid = match stream.peer_cred() {
        Ok(peer) => peer.uid(),
        Err(error) => return warn!(%error, "cannot get the credentials of a client of the API socket"),
    };
    if server.connections.serve(stream, server.router.clone(), (server.who)(uid)).await.is_err() {
        debug!(uid, "refused an API connection: the user has too many connections");
    }
}
