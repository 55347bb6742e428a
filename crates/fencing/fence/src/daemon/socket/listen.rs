//! The daemon's socket. It is created at the start. If that fails while a resource is armed, the daemon keeps
//! trying.

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

use sitegate_host::modes;
use tokio::net::{UnixListener, UnixStream};
use tokio::runtime;
use tokio::sync::{mpsc, oneshot};
use tracing::info;

use super::access::{AccessRules, admit_users};
use super::admission::accept;
use super::connection::FromClient;
use crate::daemon::process::error::DaemonError;

/// How long to wait before trying again to make a socket.
const TRY_AGAIN: Duration = Duration::from_secs(1);

/// Serves clients on a separate thread and runtime. Their requests are read and parsed there, so that no
/// input can delay the loop that fences. Returns whether the socket could be created, and keeps trying if
/// not.
pub(crate) fn start(
    path: PathBuf,
    rules: AccessRules,
    to: mpsc::Sender<FromClient>,
) -> Result<oneshot::Receiver<Result<(), DaemonError>>, DaemonError> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(DaemonError::machine("create the async runtime"))?;
    let (tell, made) = oneshot::channel();
    let thread = move || runtime.block_on(serve(path, rules, to, tell));
    thread::Builder::new()
        .name("clients".to_owned())
        .spawn(thread)
        .map_err(DaemonError::machine("start a thread"))?;
    Ok(made)
}

async fn serve(
    path: PathBuf,
    rules: AccessRules,
    to: mpsc::Sender<FromClient>,
    made: oneshot::Sender<Result<(), DaemonError>>,
) {
    // The caller waits for the result, unless it has given up the start.
    let listener = match listen(&path, rules.open()).await {
        Ok(listener) => {
            let _ = made.send(Ok(()));
            listener
        }
        Err(error) => {
            let _ = made.send(Err(error));
            listen_at_last(&path, &rules).await
        }
    };
    accept(listener, rules, to).await;
}

async fn listen_at_last(path: &Path, rules: &AccessRules) -> UnixListener {
    loop {
        tokio::time::sleep(TRY_AGAIN).await;
        let open = rules.open();
        if let Ok(listener) = listen(path, open).await {
            info!(socket = %path.display(), "listening for clients");
            return listener;
        }
    }
}

/// Creates the socket.
async fn listen(path: &Path, open: bool) -> Result<UnixListener, DaemonError> {
    let failed = |source| DaemonError::Socket { path: path.to_path_buf(), source };
    remove_left_over(path).await.map_err(failed)?;
    let listener = modes::listen(path, modes::PRIVATE_FILE).map_err(failed)?;
    admit_users(path, open).map_err(failed)?;
    Ok(listener)
}

/// Removes the socket of an earlier daemon. Other files and sockets with a listener are left alone: the
/// directories are locked, but `socket` may name any path.
async fn remove_left_over(path: &Path) -> io::Result<()> {
    let found = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        found => found?,
    };
    if !found.file_type().is_socket() {
        return Err(io::Error::other(
            "the path exists and is not a socket: change `socket`, or remove the file",
        ));
    }
    match UnixStream::connect(path).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => fs::remove_file(path),
        // A listener whose queue is full also counts.
        Ok(_) => {
            Err(io::Error::other("another program listens there: change `socket`, or stop that program"))
        }
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
            Err(io::Error::other("another program listens there: change `socket`, or stop that program"))
        }
        Err(error) => Err(error),
    }
}
