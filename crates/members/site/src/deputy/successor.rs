//! Keeps a request for the seat's store pending, so that this node gets the store in a planned move of the
//! seat.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::body::Bytes;
use sitegate_config::Configuration;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::line::Line;
use crate::nodes::hand_over::take;

/// The time limit of one request, because a seat whose node has died does not close the connection. A living
/// seat answers within half of it.
const ASK_FOR: Duration = Duration::from_secs(10);
/// The pause after a request that got no answer.
const PAUSE: Duration = Duration::from_millis(500);

/// Waits for the store for ever. `node` is this node's name, and `stores` guards every change to the status
/// of its store.
pub(super) async fn succeed(directory: PathBuf, node: String, mut line: Line, stores: Arc<Mutex<()>>) {
    loop {
        match timeout(ASK_FOR, line.store(&node)).await {
            Ok(Ok(store)) if store.is_empty() => {}
            Ok(Ok(store)) => keep(&directory, store, Arc::clone(&stores)).await,
            // Usually there is no seat, or it does not know this node yet. The task that keeps the deadlines
            // logs that.
            Ok(Err(_)) => {
                line.hang_up();
                sleep(PAUSE).await;
            }
            Err(_elapsed) => line.hang_up(),
        }
    }
}

async fn keep(directory: &Path, store: Bytes, stores: Arc<Mutex<()>>) {
    let directory = directory.to_path_buf();
    let taken = spawn_blocking(move || {
        let _alone = stores.lock();
        let configuration = Configuration::load(&directory).map_err(|error| error.to_string())?;
        take(&configuration, &store).map_err(|error| error.to_string())
    });
    match taken.await.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(()) => info!("received the active node's store; this node can take over with it"),
        Err(why) => warn!("cannot take over the active node's store: {why}"),
    }
}
