//! The state that the hooks and the agent keep about a data directory: files in `/run` and `/var/lib`, under
//! the directory's own path.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sitegate_backend::drivers::replica::under;
use sitegate_host::lock::Locked;
use sitegate_host::modes::{PUBLIC_DIRECTORY, ensure_directory};
use sitegate_replica::files;

use crate::error::{Error, Result};
use crate::processes::{self, DirectoryId};

const RUNTIME_ROOT: &str = "/run/sitegate-postgres";
const STATE_ROOT: &str = "/var/lib/sitegate-postgres";
const GATE: &str = "gate";

/// Makes a server start in recovery. A promotion deletes it.
pub(crate) const STANDBY_SIGNAL: &str = "standby.signal";
/// The file that marks a restored backup. The server keeps its recovery target until it is promoted, or
/// follows a primary.
pub(crate) const RECOVERY_SIGNAL: &str = "recovery.signal";

/// Permits the server to be primary. It exists from before the promotion until no process is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PrimaryPermit {
    pub(crate) token: u64,
    /// The data directory's id, so that the fence need not touch the data's disk, which may hang.
    pub(crate) directory: DirectoryId,
}

/// A fact that survives a reboot.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Flag {
    /// The other site has every commit that was acknowledged here, so a rewind loses none.
    Replicated,
    /// A rewind has begun, and the directory is unusable until it has finished.
    Rewinding,
    /// The directory holds nothing but an unfinished base backup.
    Cloning,
    /// No timeline shows where the server's WAL departs from the primary's. It has run as a primary without the
    /// ticket, or has begun a timeline of which the other site does not know.
    Strayed,
    /// An operator has asked to leave the server alone.
    Maintenance,
    /// See [`files::ORIGINAL`].
    Original,
    /// Logins at the other site must be [bound](crate::tls) to their TLS connection.
    BindsLogins,
}

#[derive(Clone, Debug)]
pub(crate) struct State {
    data_dir: PathBuf,
    runtime: PathBuf,
    durable: PathBuf,
}

impl State {
    pub(crate) fn of(data_dir: &Path) -> Self {
        let [runtime, durable] = [RUNTIME_ROOT, STATE_ROOT].map(|root| under(root, data_dir));
        Self { data_dir: data_dir.to_owned(), runtime, durable }
    }

    pub(crate) fn create(&self) -> Result<()> {
        [&self.runtime, &self.durable].into_iter().try_for_each(|path| {
            ensure_directory(path, PUBLIC_DIRECTORY).map_err(Error::file("create", path))
        })
    }

    /// Deletes all of it.
    pub(crate) fn forget(&self) -> std::io::Result<()> {
        [&self.runtime, &self.durable]
            .into_iter()
            .filter(|path| path.exists())
            .try_for_each(std::fs::remove_dir_all)
    }

    pub(crate) fn runtime_file(&self, name: &str) -> PathBuf {
        self.runtime.join(name)
    }

    pub(crate) fn read<T: DeserializeOwned>(&self, name: &'static str) -> Result<Option<T>> {
        Ok(files::read(&self.runtime_file(name))?)
    }

    pub(crate) fn write(&self, name: &str, value: &impl Serialize) -> Result<()> {
        Ok(files::write(&self.runtime_file(name), value)?)
    }

    /// A file that survives a reboot.
    pub(crate) fn durable_file(&self, name: &str) -> PathBuf {
        self.durable.join(name)
    }

    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        Ok(files::remove(&self.runtime_file(name)).map(drop)?)
    }

    pub(crate) fn remove_durable(&self, name: &str) -> Result<()> {
        Ok(files::set_flag(&self.durable_file(name), false)?)
    }

    pub(crate) fn gate(&self) -> Result<Option<PrimaryPermit>> {
        self.read(GATE)
    }

    pub(crate) fn open_gate(&self, token: u64) -> Result<()> {
        self.write(
            GATE,
            &PrimaryPermit { token, directory: DirectoryId::of(&self.data_dir)?.ok_or(Error::NotRunning)? },
        )
    }

    /// Whether a server that is not a standby runs although the gate is closed, because it was started or
    /// promoted outside sitegate.
    ///
    /// During maintenance, a server that no other host can reach does not count. `pg_upgrade` starts such
    /// servers.
    pub(crate) fn has_stray_primary(&self) -> Result<bool> {
        let counts = |process| !self.has(Flag::Maintenance) || processes::may_listen(process);
        Ok(!self.data_dir.join(STANDBY_SIGNAL).exists()
            && processes::of(&self.data_dir)?.into_iter().any(counts)
            && !self.data_dir.join(STANDBY_SIGNAL).exists()
            // `pg_rewind` runs crash recovery in single-user mode.
            && !self.has(Flag::Rewinding)
            && self.gate()?.is_none())
    }

    /// Kills a server that is or may become primary, and closes the gate. A standby survives. Returns whether
    /// anything was killed.
    pub(crate) async fn fence(&self) -> Result<bool> {
        if let Some(gate) = self.gate()? {
            let was_running = processes::kill_all(gate.directory).await?;
            return self.remove(GATE).map(|()| was_running);
        }
        let Some(directory) = DirectoryId::of(&self.data_dir)? else { return Ok(false) };
        if !self.has_stray_primary()? {
            return Ok(false);
        }
        processes::kill_all(directory).await?;
        // A disk that fails must not fail the fence.
        let _ = self.note_stray();
        Ok(true)
    }

    /// Records that a primary has run without the ticket. It may have acknowledged commits that no other
    /// server has.
    pub(crate) fn note_stray(&self) -> Result<()> {
        self.set(Flag::Replicated, false)?;
        self.set(Flag::Strayed, true)
    }

    /// Keeps the agent and the hooks from acting at once. The fence never takes it.
    pub(crate) async fn lock(&self, within: Duration) -> Result<Locked> {
        Ok(files::lock(&self.runtime_file("lock"), within).await?)
    }

    pub(crate) fn has(&self, flag: Flag) -> bool {
        self.durable_file(flag.name()).exists()
    }

    pub(crate) fn set(&self, flag: Flag, is_set: bool) -> Result<()> {
        Ok(files::set_flag(&self.durable_file(flag.name()), is_set)?)
    }

    pub(crate) fn is_rebuilding(&self) -> bool {
        self.has(Flag::Rewinding) || self.has(Flag::Cloning)
    }
}

impl Flag {
    fn name(self) -> &'static str {
        match self {
            Self::Replicated => "replicated",
            Self::Rewinding => "rewinding",
            Self::Cloning => "cloning",
            Self::Strayed => "strayed",
            Self::Maintenance => "maintenance",
            Self::Original => files::ORIGINAL,
            Self::BindsLogins => "binds-logins",
        }
    }
}
