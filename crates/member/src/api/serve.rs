//! The local socket of the API.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use sitegate_host::durable::DurableError;
use sitegate_host::modes;
use tokio::net::{UnixListener, UnixStream};
use tracing::{debug, warn};

use super::connections::Connections;
use super::who::Who;

/// How long to rest when the machine has no descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Everybody in the group may talk to the daemon; nobody else.
const SOCKET_MODE: u32 = 0o660;

/// What serves the Unix socket.
#[derive(Debug)]
pub struct Server {
    listener: UnixListener,
    router: Router,
}

impl Server {
    /// Listens on `path`, in place of whatever an earlier process left there. Who may, has locked the state directory.
    ///
    /// # Errors
    /// Those of `bind(2)` and `chmod(2)`, with the path.
    pub fn bind(path: &Path, router: Router) -> Result<Self, DurableError> {
        match std::fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(DurableError::on("remove", path)(error));
            }
            _ => {}
        }
        let listener = modes::listen(path, SOCKET_MODE).map_err(DurableError::on("listen on", path))?;
        Ok(Self { listener, router })
    }
}

/// Serves the Unix socket for ever.
pub async fn serve_socket(server: Server) {
    let connections = Arc::new(Connections::local());
    loop {
        match server.listener.accept().await {
            Ok((stream, _)) => {
                tokio::spawn(serve_local(Arc::clone(&connections), stream, server.router.clone()));
            }
            Err(error) => {
                warn!(%error, "cannot accept a connection on the API socket");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve_local(connections: Arc<Connections>, stream: UnixStream, router: Router) {
    // Of a client in an outer PID namespace (this daemon is in a container) the kernel tells the user, but no process.
    let uid = match stream.peer_cred() {
        Ok(peer) => peer.uid(),
        Err(error) => return warn!(%error, "cannot get the credentials of a client of the API socket"),
    };
    if connections.serve(stream, router, Who::Local { uid }).await.is_err() {
        debug!(uid, "refused an API connection: the user has too many connections");
    }
}
