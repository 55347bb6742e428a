//! The roll in the state directory, and in the runtime directory the proof that it is the newest of this
//! boot.

use std::io;
use std::path::PathBuf;

use sitegate_backend::config::Config;
use sitegate_host::clock::boot_id;
use sitegate_host::durable::{self, DurableError};
use sitegate_host::format;
use sitegate_host::modes::{self, PRIVATE_DIRECTORY, PRIVATE_FILE};
use sitegate_types::roll::StoredRoll;

/// The start of the file's first line, which ends with the format. JSON follows.
const HEADER: &str = "sitegate roll ";
/// Format 2 has the newest tokens. A roll without any is written in format 1, which 0.2.0 reads.
const FORMAT: u32 = 2;

/// The paths of the roll and its proof.
#[derive(Clone, Debug)]
pub struct RollFiles {
    roll: PathBuf,
    proof: PathBuf,
}

impl RollFiles {
    /// The paths for the fence daemon with this configuration.
    #[must_use]
    pub fn of(config: &Config) -> Self {
        Self { roll: config.state_dir.join("roll"), proof: config.runtime_dir.join("roll-version") }
    }

    /// Writes the empty roll of a new member, unless there is a roll. The daemon never does this, because it
    /// could not distinguish a new roll from a lost one.
    ///
    /// # Errors
    /// The state directory cannot be written.
    pub fn create(&self) -> Result<(), DurableError> {
        let Some(directory) = self.roll.parent().filter(|_| !self.roll.exists()) else { return Ok(()) };
        modes::prepare_directory(directory, PRIVATE_DIRECTORY)
            .map_err(DurableError::on("create", directory))?;
        // Usually there is no proof to remove.
        let _ = std::fs::remove_file(&self.proof);
        self.write(&StoredRoll::default())
    }

    /// Reads the roll; `None` if there is none.
    ///
    /// # Errors
    /// The file cannot be read, is corrupt, or has a later format.
    pub fn read(&self) -> Result<Option<StoredRoll>, DurableError> {
        let Some(bytes) = durable::read(&self.roll)? else { return Ok(None) };
        let unreadable = |error: io::Error| DurableError::on("read", &self.roll)(error);
        format::check(&bytes, HEADER, FORMAT).map_err(|later| unreadable(later.into()))?;
        let json = bytes.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        serde_json::from_slice(json).map_err(|error| unreadable(error.into()))
    }

    pub(crate) fn write(&self, roll: &StoredRoll) -> Result<(), DurableError> {
        let json = serde_json::to_string(roll).expect("JSON can hold a roll");
        let format = if roll.newest.is_some() { FORMAT } else { 1 };
        durable::write_with_mode(&self.roll, format!("{HEADER}{format}\n{json}\n").as_bytes(), PRIVATE_FILE)
    }

    /// The last version that was proven during this boot.
    pub(crate) fn proof(&self) -> Option<u64> {
        let text = std::fs::read_to_string(&self.proof).ok()?;
        text.strip_prefix(&boot_id().ok()?)?.trim().parse().ok()
    }

    pub(crate) fn prove(&self, version: u64) -> Result<(), DurableError> {
        let boot = boot_id().map_err(DurableError::on("write", &self.proof))?;
        durable::replace(&self.proof, format!("{boot} {version}\n").as_bytes())
    }
}
