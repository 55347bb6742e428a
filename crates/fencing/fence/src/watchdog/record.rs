//! The watchdog's state for the next daemon of this boot. It is kept in the runtime directory.

use std::path::Path;

use serde::{Deserialize, Serialize};
use sitegate_backend::WatchdogConfig;
use sitegate_host::durable::{self, DurableError};

const FILE_NAME: &str = "watchdog-1.json";
const MODE: u32 = 0o600;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(super) boot_id: String,
    /// When petting must end, on `CLOCK_BOOTTIME`, if a ticket is still unfenced then.
    pub(super) cutoff_ns: u64,
    /// The devices that were started and not provably stopped.
    pub(crate) running: Vec<WatchdogConfig>,
}

impl Record {
    /// The record of this boot, or an empty one.
    pub(crate) fn read(runtime_dir: &Path, boot_id: &str) -> Self {
        let bytes = durable::read(&runtime_dir.join(FILE_NAME)).ok().flatten().unwrap_or_default();
        let found = serde_json::from_slice::<Self>(&bytes).ok().filter(|record| record.boot_id == boot_id);
        found.unwrap_or_else(|| Self {
            boot_id: boot_id.to_owned(),
            cutoff_ns: u64::MAX,
            running: Vec::new(),
        })
    }

    pub(super) fn write(&self, runtime_dir: &Path) -> Result<(), DurableError> {
        let path = runtime_dir.join(FILE_NAME);
        let bytes =
            serde_json::to_vec(self).map_err(|error| DurableError::on("write", &path)(error.into()))?;
        durable::replace_with_mode(&path, &bytes, MODE)
    }
}
