//! Keeps this node's copy of the stored members and the committed text current, so that the deputy works with
//! the formation in force and `sitegated` can start here with it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use sitegate_config::{Committed, Configuration};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::line::Line;

/// The interval between polls of the active node.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// How long the seat's reply may take. The configuration may be large.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

/// Polls the active node, for ever. A failure is not logged: the task that keeps the deadlines reports an
/// active node that is out of reach.
pub(super) async fn follow(directory: PathBuf, mut line: Line, current: watch::Sender<Configuration>) {
    let mut tag = Committed::default().tag();
    loop {
        match timeout(ANSWER_WITHIN, line.committed(&tag)).await {
            Ok(Ok(Some(committed))) => {
                tag = committed.tag();
                let directory = directory.clone();
                let current = current.clone();
                let taken = spawn_blocking(move || take(&committed, &directory, &current)).await;
                if let Err(why) = taken.unwrap_or_else(|error| Err(error.to_string())) {
                    warn!("cannot update this node's copy of the committed configuration: {why}");
                }
            }
            Ok(Ok(None) | Err(_)) => {}
            Err(_elapsed) => line.hang_up(),
        }
        sleep(POLL_EVERY).await;
    }
}

fn take(theirs: &Committed, directory: &Path, current: &watch::Sender<Configuration>) -> Result<(), String> {
    let old = current.borrow().clone();
    // On the active node the daemon has written it already.
    let copy = Committed::read(&old.local.state_dir).unwrap_or_default();
    let committed = copy.updated(theirs);
    let new = old.following(committed, directory).map_err(|error| error.to_string())?;
    if new.committed().tag() != copy.tag() {
        new.committed().write(&old.local.state_dir).map_err(|error| error.to_string())?;
        info!(version = new.version(), "updated this node's copy of the members and the configuration");
    }
    current.send_if_modified(|current| {
        // The deputy restarts its work only for changes that affect it.
        let matters = new.version() != current.version() || new.me() != current.me();
        let local = current.local.clone(); // a reload may have come between
        *current = new;
        current.local = local;
        matters
    });
    Ok(())
}
