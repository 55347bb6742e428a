//! The small files through which an agent and its hooks work together.

use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use sitegate_host::durable;
use sitegate_host::lock::Locked;
use sitegate_host::modes::PRIVATE_FILE;
use tokio::time::{Instant, sleep};

use crate::error::{Error, Result};

/// The flag with which a set-up command marks the data that it has found. The first grant promotes that data, or lets
/// the agent keep it aside.
pub const ORIGINAL: &str = "original";
const LOCK_AGAIN_AFTER: Duration = Duration::from_millis(2);

/// Reads JSON; `None` if there is no such file.
pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let parse =
        |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(|it| Error::file("read", path)(it.into()));
    durable::read(path)?.map(parse).transpose()
}

/// Replaces a file in `/run` with JSON.
pub fn write(path: &Path, value: &impl Serialize) -> Result<()> {
    let bytes = serde_json::to_vec(value).map_err(|error| Error::file("write", path)(error.into()))?;
    Ok(durable::replace_with_mode(path, &bytes, PRIVATE_FILE)?)
}

/// Removes a file, and returns whether it existed.
pub fn remove(path: &Path) -> Result<bool> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true).map_err(Error::file("remove", path)),
    }
}

/// Creates an empty file or removes a file, so that the change survives a power cut.
pub fn set_flag(path: &Path, is_set: bool) -> Result<()> {
    if !is_set && remove(path)? {
        durable::sync_parent(path)?;
    } else if is_set && !path.exists() {
        durable::write(path, b"")?;
    }
    Ok(())
}

/// Waits up to `within` for the lock on a file.
pub async fn lock(path: &Path, within: Duration) -> Result<Locked> {
    let until = Instant::now() + within;
    let file = File::options().append(true).create(true).mode(PRIVATE_FILE).open(path);
    let file = file.map_err(Error::file("open", path))?;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(Locked(file)),
            Err(TryLockError::Error(error)) => return Err(Error::file("lock", path)(error)),
            Err(TryLockError::WouldBlock) if Instant::now() < until => sleep(LOCK_AGAIN_AFTER).await,
            Err(TryLockError::WouldBlock) => {
                return Err(Error::Blocked(format!("another process holds {}", path.display())));
            }
        }
    }
}
