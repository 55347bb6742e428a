//! booth's lock file. The daemon holds the lock, and writes its state into the file as one line.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, Write as _};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use sitegate_host::lock::{LockError, LockFile};
use sitegate_host::modes::{self, PRIVATE_FILE, PUBLIC_DIRECTORY, PUBLIC_FILE};
use sitegate_host::process;

use super::own::Own;
use sitegate_terminal::exit::Exit;
use sitegate_terminal::failure::Failure;

const DIRECTORY: &str = "/run/booth";
/// The state in the lock file once the member answers.
pub(super) const STARTED: &str = "booth_state=started";

/// The path of a lock file.
pub(super) struct Lock(PathBuf);

/// A lock that a daemon holds.
pub(in crate::as_booth) struct Held {
    pub(in crate::as_booth) pid: u32,
    pub(in crate::as_booth) file: PathBuf,
    /// The whole line in the lock file.
    pub(in crate::as_booth) line: String,
}

/// The lock that this process holds until it exits.
pub(super) struct Taken {
    path: PathBuf,
    file: File,
    /// Keeps a second daemon out. Every user can open `file`, and so could lock it.
    _private: LockFile,
    /// The line after `booth_state=…`.
    rest: String,
}

impl Lock {
    /// The file that `-l` names, or booth's default for the configuration `name`.
    pub(super) fn of(path: Option<&str>, name: &str) -> Self {
        Self(path.map_or_else(|| Path::new(DIRECTORY).join(format!("{name}.pid")), PathBuf::from))
    }

    /// The PID of the daemon that holds the lock.
    pub(super) fn holder(&self) -> Option<u32> {
        self.held().map(|held| held.pid)
    }

    pub(super) fn held(&self) -> Option<Held> {
        let mut file = File::open(&self.0).ok()?;
        // The file of a dead daemon is not locked.
        if flock(&file, FlockOperation::NonBlockingLockShared).is_ok() {
            return None;
        }
        let mut line = String::new();
        file.read_to_string(&mut line).ok()?;
        let pid = line.strip_prefix("booth_pid=")?.split(' ').next()?.parse().ok()?;
        // Any user can lock the file that a dead daemon left. With `hidepid`, only root and the owner see the
        // process.
        let owner = file.metadata().ok()?.uid();
        let us = rustix::process::geteuid().as_raw();
        if (us == 0 || us == owner) && process::user(i32::try_from(pid).ok()?) != Some(owner) {
            return None;
        }
        Some(Held { pid, file: self.0.clone(), line: line.trim_end().to_owned() })
    }

    /// Takes the lock, which makes this process the daemon.
    pub(super) fn take(self, own: &Own) -> Result<Taken, Failure> {
        let path = self.0;
        let failed = |error| Failure::machine(format!("open the lock file {}", path.display()), &error);
        if let Some(directory) = path.parent().filter(|directory| *directory == Path::new(DIRECTORY)) {
            modes::ensure_directory(directory, PUBLIC_DIRECTORY).map_err(failed)?;
        }
        let taken = || {
            let why = format!("another boothd holds {}", path.display());
            Failure::new(Exit::Failed, why)
                .hint("stop that boothd first, or choose another lock file with -l")
        };
        let private = match LockFile::acquire(&path.with_added_extension("lock")) {
            Ok(private) => private,
            Err(LockError::Held { .. }) => return Err(taken()),
            Err(LockError::Failed(error)) => return Err(failed(error.source)),
        };
        // A daemon of an earlier release holds only the public file.
        if Self(path.clone()).held().is_some() {
            return Err(taken());
        }
        // A new file, locked before other users can open it.
        let file = modes::create_file(&path, PRIVATE_FILE).map_err(failed)?;
        file.lock().map_err(failed)?;
        modes::correct(&path, PUBLIC_FILE);
        let Own { conf, peer, .. } = own;
        let place = conf.peers.iter().position(|other| other == peer).unwrap_or_default() + 1;
        let rest = format!(
            "booth_type={} booth_cfg_name='{}' booth_id={place} booth_addr_string='{}' booth_port={}",
            if peer.is_site { "site" } else { "arbitrator" },
            conf.name,
            peer.host,
            conf.port
        );
        let mut taken = Taken { path, file, _private: private, rest };
        taken.say("starting")?;
        Ok(taken)
    }
}

impl Taken {
    /// Records the state: `starting`, or `started` once the member answers.
    pub(super) fn say(&mut self, state: &str) -> Result<(), Failure> {
        let line = format!("booth_pid={} booth_state={state} {}\n", std::process::id(), self.rest);
        let written = self.file.rewind().and_then(|()| self.file.write_all(line.as_bytes()));
        let written = written.and_then(|()| self.file.set_len(line.len() as u64));
        written.map_err(|error| Failure::machine(format!("write {}", self.path.display()), &error))
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        // The next daemon creates the file again.
        let _ = fs::remove_file(&self.path);
    }
}
