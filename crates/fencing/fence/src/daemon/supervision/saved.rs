//! A value that a JSON file in the state directory follows. The file is private, because it may quote programs.

use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use sitegate_backend::on_thread;
use sitegate_host::causes::with_causes;
use sitegate_host::durable::{self, DurableError};
use sitegate_host::modes::PRIVATE_FILE;
use tokio::sync::watch;
use tracing::warn;

/// Reads the value at `path`, and saves each change from then on. `what` names it in the log.
pub(super) fn load<T>(path: PathBuf, what: &'static str) -> watch::Sender<T>
where
    T: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let value = read(&path).unwrap_or_else(|error| {
        warn!("{what} are lost: {}", with_causes(&error));
        T::default()
    });
    let (sender, changes) = watch::channel(value);
    tokio::spawn(write_changes(path, what, changes));
    sender
}

fn read<T: Default + DeserializeOwned>(path: &Path) -> Result<T, DurableError> {
    let Some(bytes) = durable::read(path)? else { return Ok(T::default()) };
    serde_json::from_slice(&bytes).map_err(|error| DurableError::on("parse", path)(error.into()))
}

/// Writes one version at a time, on a thread, because the disk may hang.
async fn write_changes<T>(path: PathBuf, what: &'static str, mut changes: watch::Receiver<T>)
where
    T: Clone + Serialize + Send + 'static,
{
    while changes.changed().await.is_ok() {
        let path = path.clone();
        let value = changes.borrow_and_update().clone();
        let writing = on_thread("saved", move || {
            let bytes = serde_json::to_vec(&value).expect("JSON can hold names, numbers and text");
            if let Err(error) = durable::write_with_mode(&path, &bytes, PRIVATE_FILE) {
                warn!("cannot save {what}: {}", with_causes(&error));
            }
        });
        match writing {
            Ok(written) => drop(written.await),
            Err(error) => warn!("cannot save {what}: cannot start a thread: {error}"),
        }
    }
}
