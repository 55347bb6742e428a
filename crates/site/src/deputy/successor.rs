//! Asks the seat for its store all the time, so that this node has it if the seat moves here in order.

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

/// A seat whose node has died does not hang up: it is called anew after so long. One that lives answers within half of that.
const ASK_FOR: Duration = Duration::from_secs(10);
/// Between questions that nobody has answered.
const PAUSE: Duration = Duration::from_millis(500);

/// For ever. `node` is this one; whoever changes what its store counts for has `stores`.
pub(super) async fn succeed(directory: PathBuf, node: String, mut line: Line, stores: Arc<Mutex<()>>) {
    loop {
        match timeout(ASK_FOR, line.store(&node)).await {
            Ok(Ok(store)) if store.is_empty() => {}
            Ok(Ok(store)) => keep(&directory, store, Arc::clone(&stores)).await,
            // Mostly there is no seat; or it does not know yet that this is one of its nodes. Whoever keeps the deadlines says so.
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
